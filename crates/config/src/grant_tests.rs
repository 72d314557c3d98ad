use super::*;

const FIRST: &str = "the first secret";
const SHARED: [u8; 32] = [7; 32];

struct Node {
    id: &'static str,
    key: SecretKey,
    keyring: Keyring,
}

impl Node {
    fn holding(id: &'static str, current: Credentials) -> Self {
        Self { id, key: SecretKey::generate().unwrap(), keyring: Keyring { current, next: None } }
    }

    fn control_plane(id: &'static str) -> Self {
        Self::holding(id, Credentials::of_cluster(FIRST))
    }

    fn worker(id: &'static str) -> Self {
        Self::holding(id, Credentials::for_worker(FIRST, id, &BTreeSet::new()).unwrap())
    }

    fn request(&self) -> GrantRequest {
        self.keyring.current.request(self.id, self.key.public_key(), &SHARED).unwrap()
    }

    fn applicant(&self) -> Applicant {
        Applicant::open(&self.request(), &SHARED).unwrap()
    }

    fn accept(&mut self, grant: &Grant, rotation: Option<&Rotation>) -> Result<bool, GrantError> {
        self.keyring.accept(grant, self.id, &self.key, rotation)
    }

    /// A machine's WireGuard key is its id here.
    fn pull(
        &mut self,
        from: &Self,
        may: &Entitlement,
        rotation: Option<&Rotation>,
    ) -> Result<bool, GrantError> {
        self.accept(&from.keyring.issue(&self.applicant(), self.id, may, rotation)?, rotation)
    }

    /// As the CLI does it.
    fn prepare(&mut self, epoch: u64, earlier: &[Address]) -> (Rotation, Grant) {
        let secret = fresh_secret(epoch).unwrap();
        let rotation = Rotation {
            epoch,
            issuer: issuer(secret.expose()).to_string(),
            earlier: earlier.iter().map(Address::to_string).collect(),
            nodes: ["a", "b", "w"].map(|id| (id.into(), id.into())).into(),
            ..Rotation::default()
        };
        let grant = issue(secret.expose(), &self.applicant(), self.id, &Entitlement::ControlPlane, false);
        let grant = grant.unwrap();
        assert_eq!(self.accept(&grant, Some(&rotation)), Ok(true));
        (rotation, grant)
    }

    fn secret_of(&self, service: &str) -> String {
        self.keyring.current.common(Vec::new()).secret_of(service).to_string()
    }
}

fn services(names: &[&str]) -> Entitlement {
    Entitlement::Worker(names.iter().map(|name| (*name).to_owned()).collect())
}

#[test]
fn a_rotation_is_prepared_from_one_node_and_switches_on_commit() {
    let (mut a, mut b) = (Node::control_plane("a"), Node::control_plane("b"));
    let (rotation, grant) = a.prepare(1, &[issuer(FIRST)]);
    let rotation = Some(&rotation);
    assert_eq!(a.accept(&grant, rotation), Ok(false), "a repeated grant");
    assert_eq!(b.pull(&a, &Entitlement::ControlPlane, rotation), Ok(true));
    assert_eq!((b.keyring.current.cluster_secret(), b.keyring.current.token()), (Some(FIRST), None));

    assert!(a.keyring.commit(rotation) && !a.keyring.commit(rotation));
    assert_eq!(b.pull(&a, &Entitlement::ControlPlane, rotation), Ok(true));
    let secret = a.keyring.current.cluster_secret().unwrap();
    assert!(secret.starts_with("epoch:1:") && secret.ends_with(FIRST));
    assert_eq!(b.keyring.current.cluster_secret(), Some(secret));
    assert_eq!(b.keyring.current.token(), Some(agent_token(secret, "b", "b").expose()));
    assert_ne!(a.keyring.current.token(), b.keyring.current.token());
    assert!(b.keyring.next.is_none());
}

#[test]
fn a_promoted_worker_takes_the_owners_grant_once_a_peer_has_completed_it() {
    let (mut a, mut w) = (Node::control_plane("a"), Node::worker("w"));
    let (rotation, _) = a.prepare(1, &[issuer(FIRST)]);
    let bare = ClusterSecret::of(a.keyring.next.as_ref().unwrap().cluster_secret().unwrap()).current();
    let grant = issue(bare, &w.applicant(), "w", &Entitlement::ControlPlane, false).unwrap();
    assert_eq!(w.accept(&grant, Some(&rotation)), Err(GrantError::Malformed));
    assert_eq!(w.pull(&a, &Entitlement::ControlPlane, Some(&rotation)), Ok(true));
    assert_eq!(w.accept(&grant, Some(&rotation)), Ok(false));
}

#[test]
fn nodes_that_were_off_catch_up_over_several_epochs_and_never_go_back() {
    let (mut a, mut b, mut w) = (Node::control_plane("a"), Node::control_plane("b"), Node::worker("w"));
    let (first, old_grant) = a.prepare(1, &[issuer(FIRST)]);
    a.keyring.commit(Some(&first));
    let (second, _) = a.prepare(2, &[a.keyring.current.issuer(), issuer(FIRST)]);
    assert!(!a.keyring.commit(Some(&first)), "only the statement's own secret is committed");
    assert!(a.keyring.commit(Some(&second)));
    assert_eq!(b.pull(&a, &Entitlement::ControlPlane, Some(&second)), Ok(true));
    assert_eq!(w.pull(&b, &services(&["rqlite"]), Some(&second)), Ok(true));
    assert_eq!((w.keyring.current.epoch(), w.secret_of("rqlite")), (2, a.secret_of("rqlite")));
    assert_eq!(a.accept(&old_grant, Some(&first)), Err(GrantError::LowerEpoch { found: 1, held: 2 }));
}

#[test]
fn only_a_listed_machine_with_an_open_volume_gets_the_new_secret() {
    let mut a = Node::control_plane("a");
    let (rotation, _) = a.prepare(1, &[issuer(FIRST)]);
    a.keyring.commit(Some(&rotation));
    let ask = |node: &Node, wireguard: &str, rotation: Option<&Rotation>| {
        a.keyring.issue(&node.applicant(), wireguard, &Entitlement::ControlPlane, rotation).err()
    };
    let (b, revoked) = (Node::control_plane("b"), Node::control_plane("x"));
    assert_eq!(ask(&b, "b", Some(&rotation)), None);
    assert_eq!(ask(&revoked, "x", Some(&rotation)), Some(GrantError::NotListed(1)));
    assert_eq!(ask(&b, "another machine", Some(&rotation)), Some(GrantError::NotListed(1)));
    assert_eq!(ask(&b, "b", None), Some(GrantError::NotSigned(1)));
    let header_only = Node::holding("b", Credentials::of_cluster("a guess"));
    assert_eq!(ask(&header_only, "b", Some(&rotation)), Some(GrantError::NoProof));
    let borrowed = Node::holding("b", Credentials::for_worker(FIRST, "w", &BTreeSet::new()).unwrap());
    assert_eq!(ask(&borrowed, "b", Some(&rotation)), Some(GrantError::NoProof));
    assert_eq!(Applicant::open(&b.request(), &[8; 32]), Err(GrantError::Malformed));
    let renamed = GrantRequest { node_id: "a".into(), ..b.request() };
    assert_eq!(Applicant::open(&renamed, &SHARED), Err(GrantError::Malformed));
}

#[test]
fn a_node_takes_only_what_the_owner_signed_for() {
    let (mut a, mut b) = (Node::control_plane("a"), Node::control_plane("b"));
    let (rotation, grant) = a.prepare(1, &[issuer(FIRST)]);
    assert_eq!(a.accept(&grant, None), Err(GrantError::NotSigned(1)));
    assert_eq!(b.accept(&grant, Some(&rotation)), Err(GrantError::Malformed));
    let hastened = Grant { committed: true, ..grant.clone() };
    assert_eq!(a.accept(&hastened, Some(&rotation)), Err(GrantError::Malformed));
    for (epoch, forged) in [(1, fresh_secret(1).unwrap()), (0, Redacted::new("another".into()))] {
        let forged = issue(forged.expose(), &b.applicant(), "b", &Entitlement::ControlPlane, true).unwrap();
        assert_eq!(b.accept(&forged, Some(&rotation)), Err(GrantError::NotSigned(epoch)));
    }
    assert_eq!((b.keyring.current.cluster_secret(), b.keyring.next.is_none()), (Some(FIRST), true));
}

#[test]
fn a_worker_gets_its_services_and_the_cluster_secret_only_by_promotion() {
    let (a, mut w) = (Node::control_plane("a"), Node::worker("w"));
    assert_eq!(w.pull(&a, &services(&["ipfs"]), None), Ok(true));
    assert_eq!(w.pull(&a, &services(&["ipfs"]), None), Ok(false));
    assert_eq!((w.secret_of("ipfs"), w.secret_of("rqlite")), (a.secret_of("ipfs"), String::new()));
    assert!(!w.keyring.to_text().expose().contains(FIRST));
    for name in CONTROL_PLANE_SECRETS {
        assert_eq!(w.pull(&a, &services(&[name]), None), Err(GrantError::ControlPlaneOnly(name.into())));
    }
    assert_eq!(Node::worker("v").pull(&w, &services(&[]), None), Err(GrantError::NotHeld));
    assert_eq!(w.pull(&a, &Entitlement::ControlPlane, None), Ok(true));
    assert_eq!((w.keyring.current.cluster_secret(), w.keyring.current.token()), (Some(FIRST), None));
}

#[test]
fn a_demoted_node_loses_the_cluster_secret_with_the_rotation() {
    let (mut a, mut b) = (Node::control_plane("a"), Node::control_plane("b"));
    assert_eq!(b.pull(&a, &services(&[]), None), Ok(false));
    let (rotation, _) = a.prepare(1, &[issuer(FIRST)]);
    a.keyring.commit(Some(&rotation));
    assert_eq!(b.pull(&a, &services(&[]), Some(&rotation)), Ok(true));
    assert!(b.keyring.current.cluster_secret().is_none() && !b.keyring.to_text().expose().contains(FIRST));
}
