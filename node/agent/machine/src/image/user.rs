//! Resolves users and groups inside an image. Source: passwd(5), group(5), and `User` in the OCI image specification.

/// The numeric credentials of a process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// All of its groups.
    pub groups: Vec<u32>,
}

/// Resolves `USER[:GROUP]`, each a name or a number, with the image's `/etc/passwd` and `/etc/group`.
///
/// # Errors
/// The image has no such user or group.
pub fn find_user(text: &str, users: &str, groups: &str) -> Result<Owner, String> {
    let (user, group) = match text.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (text, None),
    };
    let given = number(user);
    let known = lines(users).find(|fields| {
        fields.first() == Some(&user) || (given.is_some() && number_at(fields, 2) == given)
    });
    let uid = given.or_else(|| known.as_ref().and_then(|fields| number_at(fields, 2)));
    let uid = uid.ok_or_else(|| format!("the image has no user '{user}'"))?;
    if let Some(group) = group {
        let named = || lines(groups).find(|fields| fields.first() == Some(&group));
        let gid = number(group).or_else(|| number_at(&named()?, 2));
        let gid = gid.ok_or_else(|| format!("the image has no group '{group}'"))?;
        return Ok(Owner {
            uid,
            gid,
            groups: vec![gid],
        });
    }
    let gid = known.as_ref().and_then(|fields| number_at(fields, 3));
    let gid = gid.unwrap_or(0);
    let name = known.as_ref().and_then(|fields| fields.first().copied());
    let mut all = vec![gid];
    for fields in lines(groups) {
        let members = fields.get(3).copied().unwrap_or_default();
        let is_member = name.is_some_and(|name| members.split(',').any(|one| one == name));
        if let Some(gid) = number_at(&fields, 2)
            && is_member
            && !all.contains(&gid)
            && all.len() < GROUPS
        {
            all.push(gid);
        }
    }
    Ok(Owner {
        uid,
        gid,
        groups: all,
    })
}

/// The home directory of a user in the text of `/etc/passwd`. As under Docker, it is `/` for an unknown user.
pub fn find_home(uid: u32, users: &str) -> &str {
    let known = lines(users).find(|fields| number_at(fields, 2) == Some(uid));
    let home = known.and_then(|fields| fields.get(5).copied());
    home.filter(|home| !home.is_empty() && !home.contains('\0'))
        .unwrap_or("/")
}

/// Groups of one process. Source: Linux, NGROUPS_MAX.
const GROUPS: usize = 65_536;

fn lines(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split(':').collect())
}

fn number_at(fields: &[&str], at: usize) -> Option<u32> {
    number(fields.get(at)?)
}

/// Rejects `u32::MAX`, which system calls read as "leave unchanged".
fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|number| *number != u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_those_of_the_image() {
        let users = "root:x:0:0::/:/bin/sh\nweb:x:101:102::/srv:/bin/false\nbad\n";
        let groups = "root:x:0:\nweb:x:102:\nlogs:x:7:bob,web\n";
        let found = |text| {
            let owner = find_user(text, users, groups);
            owner.map(|owner| (owner.uid, owner.gid, owner.groups))
        };
        assert_eq!([101, 5].map(|uid| find_home(uid, users)), ["/srv", "/"]);
        assert_eq!(found("web"), Ok((101, 102, vec![102, 7])));
        assert_eq!(found("101"), Ok((101, 102, vec![102, 7])));
        assert_eq!(found("5"), Ok((5, 0, vec![0])));
        assert_eq!(found("5:6"), Ok((5, 6, vec![6])));
        assert_eq!(found("web:logs"), Ok((101, 7, vec![7])));
        assert!(found("bob").is_err() && found("web:none").is_err() && found("-1").is_err());
        assert!(found("4294967295").is_err());
    }
}
