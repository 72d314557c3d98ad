//! `${…}` in arguments, environment, probes and private files. The list of variables is closed and checked when the policy is
//! parsed, so that expanding cannot fail on a node.

use std::borrow::Cow;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use crate::credentials::as_text;

const NOT_UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// What a template may refer to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Variable {
    /// `${node_id}`
    NodeId,
    /// `${wg_ip}`: the node's mesh address, without prefix length.
    WgIp,
    /// `${name}`: the name of the service.
    Name,
    /// `${data}`: the first writable path of the policy.
    Data,
    /// `${secret}`: what only this service knows, on all nodes.
    Secret,
    /// `${stable_secret}`: like that, but a rotation does not change it.
    StableSecret,
    /// `${libp2p_id}`: the name of the key below.
    Libp2pId,
    /// `${libp2p_key}`: a key of the service at this node, whose name all nodes can tell.
    Libp2pKey,
    /// `${tls_certificate}`: the same on all nodes.
    TlsCertificate,
    /// `${tls_key}`
    TlsKey,
    /// `${memory_bytes}`: the service's memory limit on this node.
    MemoryBytes,
    /// `${heap_bytes}`: two thirds of that, as the target of a garbage collector.
    HeapBytes,
    /// `${disk_bytes}`: its disk quota on this node.
    DiskBytes,
    /// `${copies}`: on how many nodes the cluster's settings want its data.
    Copies,
}

impl Variable {
    pub const ALL: [(&'static str, Variable); 14] = [
        ("node_id", Variable::NodeId),
        ("wg_ip", Variable::WgIp),
        ("name", Variable::Name),
        ("data", Variable::Data),
        ("secret", Variable::Secret),
        ("libp2p_id", Variable::Libp2pId),
        ("libp2p_key", Variable::Libp2pKey),
        ("tls_certificate", Variable::TlsCertificate),
        ("tls_key", Variable::TlsKey),
        ("memory_bytes", Variable::MemoryBytes),
        ("heap_bytes", Variable::HeapBytes),
        ("disk_bytes", Variable::DiskBytes),
        ("copies", Variable::Copies),
        ("stable_secret", Variable::StableSecret),
    ];

    /// Known in private files only.
    pub(crate) fn is_private(self) -> bool {
        match self {
            Variable::NodeId | Variable::WgIp | Variable::Name | Variable::Data => false,
            Variable::MemoryBytes | Variable::HeapBytes | Variable::DiskBytes | Variable::Copies => false,
            Variable::Secret
            | Variable::StableSecret
            | Variable::Libp2pId
            | Variable::Libp2pKey
            | Variable::TlsCertificate
            | Variable::TlsKey => true,
        }
    }
}

/// What a node knows about itself; the rest of the variables comes from the policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Variables {
    pub node_id: String,
    pub wg_ip: IpAddr,
    /// How a service gets data that others have in common; none: it begins here, has been ready with it, or is this node's alone.
    pub joins: Option<JoinAs>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinAs {
    /// It decides with others about the data.
    Voter,
    /// It has a copy.
    Replica,
}

impl Variables {
    /// `data` is `None` only for policies that do not use `${data}`: `check` sees to that, and that the rest stands in private files
    /// only.
    pub(crate) fn value<'a>(
        &'a self,
        variable: Variable,
        name: &'a str,
        data: Option<&'a PathBuf>,
    ) -> Cow<'a, str> {
        match variable {
            Variable::NodeId => self.node_id.as_str().into(),
            Variable::WgIp => self.wg_ip.to_string().into(),
            Variable::Name => name.into(),
            Variable::Data => data.map(|path| path.to_string_lossy()).unwrap_or_default(),
            _ => "".into(),
        }
    }
}

/// A text with variables in it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Template {
    pieces: Vec<Piece>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(String),
    Variable(Variable),
    /// `${credential.NAME}`
    Credential(String),
    /// `${credential.NAME:url}`, in which all but the unreserved characters of RFC 3986 are percent-encoded.
    CredentialForUrl(String),
}

impl Piece {
    fn credential(text: &str) -> Option<Self> {
        let (name, piece): (_, fn(String) -> Self) = match text.strip_suffix(":url") {
            Some(name) => (name, Self::CredentialForUrl),
            None => (text, Self::Credential),
        };
        crate::is_credential_name(name).then(|| piece(name.to_owned()))
    }
}

/// What is wrong with a template, at which byte of it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TemplateError {
    Unclosed { at: usize },
    Unknown { at: usize, name: String },
    Nul { at: usize },
}

impl Template {
    /// `$$` is a dollar; a `$` before anything but `{` or `$` is itself.
    pub(crate) fn parse(text: &str) -> Result<Template, TemplateError> {
        if let Some(at) = text.find('\0') {
            return Err(TemplateError::Nul { at });
        }
        let mut pieces = Vec::new();
        let mut plain = String::new();
        let mut at = 0;
        while let Some(step) = text[at..].find('$') {
            plain.push_str(&text[at..at + step]);
            let dollar = at + step;
            let rest = &text[dollar + 1..];
            if let Some(inner) = rest.strip_prefix('{') {
                let Some(length) = inner.find('}') else {
                    return Err(TemplateError::Unclosed { at: dollar });
                };
                let name = &inner[..length];
                let variable = Variable::ALL.iter().find(|(known, _)| *known == name);
                let piece = match (variable, name.strip_prefix("credential.").and_then(Piece::credential)) {
                    (Some((_, variable)), _) => Piece::Variable(*variable),
                    (None, Some(credential)) => credential,
                    (None, None) => return Err(TemplateError::Unknown { at: dollar, name: name.to_owned() }),
                };
                if !plain.is_empty() {
                    pieces.push(Piece::Text(std::mem::take(&mut plain)));
                }
                pieces.push(piece);
                at = dollar + 2 + length + 1;
            } else {
                plain.push('$');
                at = dollar + 1 + usize::from(rest.starts_with('$'));
            }
        }
        plain.push_str(&text[at..]);
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain));
        }
        Ok(Template { pieces })
    }

    pub fn uses(&self, variable: Variable) -> bool {
        self.variables().any(|used| used == variable)
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = Variable> + '_ {
        self.pieces.iter().filter_map(|piece| match piece {
            Piece::Variable(variable) => Some(*variable),
            Piece::Text(_) | Piece::Credential(_) | Piece::CredentialForUrl(_) => None,
        })
    }

    /// Returns the name of each credential, and whether it is encoded for a URL.
    pub(crate) fn credentials(&self) -> impl Iterator<Item = (&str, bool)> {
        self.pieces.iter().filter_map(|piece| match piece {
            Piece::Credential(name) => Some((name.as_str(), false)),
            Piece::CredentialForUrl(name) => Some((name.as_str(), true)),
            Piece::Text(_) | Piece::Variable(_) => None,
        })
    }

    /// Returns the text that it stands for, unless it has a variable or a credential.
    pub fn literal(&self) -> Option<&str> {
        match &self.pieces[..] {
            [] => Some(""),
            [Piece::Text(text)] => Some(text),
            _ => None,
        }
    }

    pub fn is_secret(&self) -> bool {
        self.variables().any(Variable::is_private) || self.credentials().next().is_some()
    }

    /// Returns the credential that is the whole text, with at most a line break after it.
    pub(crate) fn only_credential(&self) -> Option<&str> {
        match &self.pieces[..] {
            [Piece::Credential(name), Piece::Text(end)] if end.trim().is_empty() => Some(name),
            [Piece::Credential(name)] => Some(name),
            _ => None,
        }
    }

    /// Returns the room that the filled text takes at most, if no variable is longer than `variable_bytes`.
    pub(crate) fn most_bytes(
        &self,
        variable_bytes: usize,
        credential_bytes: impl Fn(&str) -> usize,
    ) -> usize {
        let bytes = self.pieces.iter().map(|piece| match piece {
            Piece::Text(text) => text.len(),
            Piece::Variable(_) => variable_bytes,
            Piece::Credential(name) => credential_bytes(name),
            Piece::CredentialForUrl(name) => 3 * credential_bytes(name),
        });
        bytes.sum()
    }

    pub(crate) fn fill<'a>(&self, out: &mut String, value: impl Fn(Variable) -> Cow<'a, str>) {
        self.fill_private(out, value, |_| b"");
    }

    pub(crate) fn fill_private<'a>(
        &self,
        out: &mut String,
        value: impl Fn(Variable) -> Cow<'a, str>,
        credential: impl Fn(&str) -> &'a [u8],
    ) {
        for piece in &self.pieces {
            match piece {
                Piece::Credential(name) => out.push_str(as_text(credential(name)).unwrap_or_default()),
                Piece::CredentialForUrl(name) => out.extend(percent_encode(credential(name), NOT_UNRESERVED)),
                Piece::Text(text) => out.push_str(text),
                Piece::Variable(variable) => out.push_str(&value(*variable)),
            }
        }
    }
}

impl fmt::Display for Template {
    /// As it was written.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for piece in &self.pieces {
            match piece {
                Piece::Text(text) => out.write_str(&text.replace("${", "$${"))?,
                Piece::Credential(name) => write!(out, "${{credential.{name}}}")?,
                Piece::CredentialForUrl(name) => write!(out, "${{credential.{name}:url}}")?,
                Piece::Variable(variable) => {
                    let name = Variable::ALL.iter().find(|(_, known)| known == variable);
                    write!(out, "${{{}}}", name.map_or("", |(name, _)| name))?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expect: &str) {
        let variables =
            Variables { node_id: "n1".to_owned(), wg_ip: "10.0.0.4".parse().expect("address"), joins: None };
        let data = PathBuf::from("/data/x");
        let mut filled = String::new();
        let template = Template::parse(text).expect("template");
        template.fill(&mut filled, |variable| variables.value(variable, "x", Some(&data)));
        assert_eq!(filled, expect);
    }

    #[test]
    fn variables_are_filled_in() {
        check("", "");
        check("plain", "plain");
        check("${wg_ip}:4001", "10.0.0.4:4001");
        check("-n=${node_id}/${name}:${data}!", "-n=n1/x:/data/x!");
        check("$$ $x $${name}", "$ $x ${name}");
    }

    #[test]
    fn what_is_not_a_variable_is_refused() {
        assert_eq!(Template::parse("a${wg"), Err(TemplateError::Unclosed { at: 1 }));
        assert_eq!(
            Template::parse("${HOME}"),
            Err(TemplateError::Unknown { at: 0, name: "HOME".to_owned() })
        );
        assert_eq!(Template::parse("a\0"), Err(TemplateError::Nul { at: 1 }));
    }
}
