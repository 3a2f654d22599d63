//! Lists an nftables table only after the ruleset has changed.

use shoal_netlink::nftables::Generation;

use crate::tools::run;

/// An IPv4 table of the host, as `nft` printed it.
#[derive(Debug)]
pub struct Listing {
    table: String,
    pub text: String,
    /// Read before the last listing, so that the next check notices a concurrent change.
    generation: Option<Generation>,
}

impl Listing {
    pub fn of(table: &str) -> Result<Listing, String> {
        let generation = Generation::current().ok();
        let text = run("nft", &["list", "table", "ip", table], "")?;
        Ok(Listing {
            table: table.to_owned(),
            text,
            generation,
        })
    }

    /// Whether the table is unchanged.
    pub fn is_current(&mut self) -> bool {
        if self.generation.is_some() && self.generation == Generation::current().ok() {
            return true;
        }
        match Listing::of(&self.table) {
            Ok(new) if new.text == self.text => {
                *self = new;
                true
            }
            Ok(_) | Err(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::{STARTED, in_new_namespace};

    #[test]
    fn only_a_change_of_the_ruleset_starts_a_program() {
        in_new_namespace("nft", || {
            run("nft", &["add table own"], "").unwrap();
            let mut listing = Listing::of("own").unwrap();
            for (command, is_current, programs) in [
                ("list tables", true, 0),
                ("add table other", true, 1),
                ("add chain own new", false, 2),
            ] {
                run("nft", &[command], "").unwrap();
                STARTED.set(0);
                assert_eq!(
                    [listing.is_current(), listing.is_current()],
                    [is_current; 2]
                );
                assert_eq!(STARTED.get(), programs, "{command}");
            }
        });
    }
}
