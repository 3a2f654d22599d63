//! Evaluates an instant query at a Prometheus server.

use http::header::CONTENT_TYPE;
use http::{Method, StatusCode, Uri};
use serde_json::Value;
use shoal_http::client::{self, Client, Options};
use shoal_http::query::encode;

use crate::limits;

/// Evaluates an expression that yields a single number.
///
/// # Errors
/// The query fails, or its result is not one number.
pub async fn ask(server: &Uri, text: &str) -> Result<f64, String> {
    let (status, body) = query(server, text)
        .await
        .map_err(|error| error.to_string())?;
    match serde_json::from_slice(&body) {
        Ok(document) => number(&document),
        Err(_) => Err(format!(
            "Prometheus responded with {status}, and the body is not JSON"
        )),
    }
}

async fn query(server: &Uri, text: &str) -> Result<(StatusCode, Vec<u8>), client::Error> {
    let mut url = client::url(&server.to_string())?;
    url.set_path(&format!(
        "{}/api/v1/query",
        server.path().trim_end_matches('/')
    ));
    let client = Client::new(Options::default())?;
    let request = client
        .request(Method::POST, url)
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(format!("query={}", encode(text)));
    let response = client.follow(request).await?;
    let status = response.status();
    Ok((
        status,
        client::body(response, limits::PROMETHEUS_BYTES).await?,
    ))
}

fn number(document: &Value) -> Result<f64, String> {
    if document["status"] != "success" {
        let why = document["error"].as_str().unwrap_or("no reason given");
        let why: String = why.chars().take(300).collect();
        return Err(format!("Prometheus rejected the query: {why}"));
    }
    let data = &document["data"];
    let pair = match (data["resultType"].as_str(), data["result"].as_array()) {
        (Some("scalar"), Some(pair)) => pair.get(1),
        (Some("vector"), Some(series)) => match &series[..] {
            [] => return Err("the query returned no data".to_owned()),
            [one] => one["value"].get(1),
            [_, _, ..] => {
                let count = series.len();
                return Err(format!(
                    "the query returned {count} series, but one is required: aggregate them with \
                     sum()"
                ));
            }
        },
        (_, _) => return Err("the query must return a scalar or an instant vector".to_owned()),
    };
    let number = pair.and_then(|text| text.as_str()?.parse::<f64>().ok());
    let number = number.filter(|number| number.is_finite());
    number.ok_or_else(|| "the query did not return a finite number".to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn one_number_is_taken_and_nothing_else() {
        let read = |kind: &str, result: Value| {
            let data = json!({ "resultType": kind, "result": result });
            number(&json!({ "status": "success", "data": data }))
        };
        let series = json!({ "metric": {}, "value": [1.5, "12.5"] });
        assert_eq!(read("vector", json!([series])), Ok(12.5));
        assert_eq!(read("scalar", json!([1.5, "3"])), Ok(3.0));
        assert!(read("vector", json!([])).unwrap_err().contains("no data"));
        let many = read("vector", json!([series, series])).unwrap_err();
        assert!(many.contains("2 series"), "{many}");
        assert!(read("scalar", json!([1.5, "NaN"])).is_err());
        assert!(read("matrix", json!([])).is_err());
        let refused = json!({ "status": "error", "error": "parse error" });
        assert!(number(&refused).unwrap_err().contains("parse error"));
    }

    #[tokio::test]
    async fn a_query_is_sent_as_a_form() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let here = listener.local_addr().unwrap();
        let server: Uri = format!("http://{here}/prom/").parse().unwrap();
        let heard = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut asked = Vec::new();
            while !asked.ends_with(b"query=a%2Bb") {
                assert!(stream.read_buf(&mut asked).await.unwrap() > 0);
            }
            let body = r#"{"status":"success","data":{"resultType":"scalar","result":[1,"7"]}}"#;
            let length = body.len();
            let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8(asked).unwrap()
        };
        let (number, asked) = tokio::join!(ask(&server, "a+b"), heard);
        assert_eq!(number, Ok(7.0));
        let first = "POST /prom/api/v1/query HTTP/1.1\r\n";
        assert!(asked.starts_with(first), "{asked}");
    }
}
