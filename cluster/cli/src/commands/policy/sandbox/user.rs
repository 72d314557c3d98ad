//! Whose number a profile's user has on this machine. On a node it is the service's alone.

use std::fs;

use crate::failure::{Exit, Failure};
use crate::output::Output;

/// Accounts of people begin here (login.defs of all distributions); 65534 is nobody.
const PEOPLE: std::ops::Range<u32> = 1000..65_534;

/// Refuses to run a service as a person: it could signal all that the person has running. Warns of a system account.
pub fn check(uid: u32, output: &Output) -> Result<(), Failure> {
    // Without the file there are no accounts.
    let accounts = fs::read("/etc/passwd").unwrap_or_default();
    if let Some(warning) = judged(&String::from_utf8_lossy(&accounts), uid)? {
        output.progress(&format!("orama: WARNING: {warning}"));
    }
    Ok(())
}

fn judged(passwd: &str, uid: u32) -> Result<Option<String>, Failure> {
    let Some(name) = account(passwd, uid) else { return Ok(None) };
    let what =
        format!("uid {uid} of the profile is `{name}` on this machine, whose processes it could signal");
    if PEOPLE.contains(&uid) {
        return Err(Failure::new(Exit::Failed, format!("cannot start the service: {what}"))
            .next("choose a uid that is not in /etc/passwd; nothing has been started"));
    }
    Ok(Some(what))
}

fn account(passwd: &str, uid: u32) -> Option<&str> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::judged;

    #[test]
    fn no_service_runs_as_a_person() {
        let passwd = "root:x:0:0:root:/root:/bin/bash\n\nbroken\nredis:x:104:112::/var/lib/redis:/usr/sbin/nologin\n\
            ada:x:1000:1000:Ada,,,:/home/ada:/bin/bash\nnobody:x:65534:65534:nobody:/:/usr/sbin/nologin\n";
        let judged = |uid| judged(passwd, uid);
        assert!(judged(1000).is_err_and(|refusal| refusal.what().contains("`ada`")));
        assert!(judged(104).unwrap().is_some_and(|warning| warning.contains("`redis`")));
        assert!(judged(112).unwrap().is_none() && judged(3001).unwrap().is_none());
    }
}
