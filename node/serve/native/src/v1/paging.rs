//! The parameters `q`, `offset` and `limit`, by which a client searches a list and pages through it.

use http::StatusCode;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};

use crate::limits::SEARCH_BYTES;

/// The part of a list that a request selects.
#[derive(Debug)]
pub struct Paging {
    /// The words of `q`, in lower case.
    words: Vec<String>,
    offset: usize,
    limit: usize,
}

impl Paging {
    /// Reads the parameters from a request's query. Without them, it selects the whole list.
    ///
    /// # Errors
    /// 400.
    pub fn of(parameters: Option<&str>) -> Result<Paging, Box<Reply>> {
        let invalid =
            |error: String| Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""));
        let number = |name: &str, default| {
            query(parameters, name).map_or(Ok(default), |text| {
                let error =
                    |_| invalid(format!("`{name}` must be a whole number, not '{text:.40}'"));
                text.parse().map_err(error)
            })
        };
        let search = query(parameters, "q").unwrap_or_default();
        if search.len() > SEARCH_BYTES {
            return Err(invalid(format!("`q` is longer than {SEARCH_BYTES} bytes")));
        }
        Ok(Paging {
            words: search.split_whitespace().map(str::to_lowercase).collect(),
            offset: number("offset", 0)?,
            limit: number("limit", usize::MAX)?,
        })
    }

    /// Whether each word of `q` occurs in one of these names.
    pub fn matches(&self, names: &[&str]) -> bool {
        let occurs = |word: &String| names.iter().any(|name| name.to_lowercase().contains(word));
        self.words.iter().all(occurs)
    }

    /// The rows of the page, and the number of all rows. Describe only the rows that it returns.
    pub fn page<T>(&self, rows: impl IntoIterator<Item = T>) -> (Vec<T>, usize) {
        let (mut page, mut total) = (Vec::new(), 0);
        for row in rows {
            if total >= self.offset && page.len() < self.limit {
                page.push(row);
            }
            total += 1;
        }
        (page, total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_cut_from_the_matching_rows() {
        let select = |parameters| {
            let paging = Paging::of(parameters).unwrap();
            let names = ["Web-a", "db", "web-b", "web-c"].into_iter();
            paging.page(names.filter(|name| paging.matches(&[name, "oslo"])))
        };
        assert_eq!(select(None), (vec!["Web-a", "db", "web-b", "web-c"], 4));
        assert_eq!(
            select(Some("q=WEB%20osl&offset=1&limit=1")),
            (vec!["web-b"], 3)
        );
        assert_eq!(select(Some("offset=9")), (vec![], 4));
        assert_eq!(select(Some("limit=0")), (vec![], 4));
        for bad in [
            "limit=-1",
            "offset=x",
            &format!("q={}", "a".repeat(SEARCH_BYTES + 1)),
        ] {
            assert_eq!(Paging::of(Some(bad)).unwrap_err().status(), 400, "{bad}");
        }
    }
}
