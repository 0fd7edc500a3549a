//! Filters, sorts and pages a list. The items are chosen before they are described, so a page costs only as much as its
//! own items, unless the client sorts by another field than the name.

use highwater_routing::Pattern;
use http::StatusCode;
use serde_json::Value;
use tokio::task::coop::consume_budget;

use crate::query::{Page, Query, field};
use crate::reply::{Outcome, Reply};

pub(crate) struct Listing<'a> {
    query: &'a Query,
    /// The positions of the items that the caller has to describe.
    pub(crate) chosen: Vec<usize>,
    page: Option<Page>,
    /// The field to sort by, if the names have not decided the order.
    late_sort: Option<&'a str>,
    total: usize,
    filtered: usize,
}

impl<'a> Listing<'a> {
    /// Takes the names of all items, in their usual order.
    pub(crate) async fn choose(query: &'a Query, names: Vec<&str>) -> Outcome<Self> {
        let page = query.page()?;
        // RabbitMQ filters only pages.
        let mut chosen = match page.and(query.get("name")) {
            Some(filter) if query.is_set("use_regex") => matching(&names, filter).await?,
            Some(filter) => matching(&names, &Pattern::escape(filter)).await?,
            None => (0..names.len()).collect(),
        };
        let filtered = chosen.len();
        if let Some(Page { number, size }) = page
            && (number - 1).saturating_mul(size) > filtered
        {
            let reason =
                format!("there is no page {number}: the list has {filtered} items, and a page has {size}");
            return Err(Reply::error(StatusCode::BAD_REQUEST, "page_out_of_range", &reason));
        }
        if query.get("sort") == Some("name") {
            chosen.sort_by_key(|&index| names[index]);
        }
        let late_sort = query.get("sort").filter(|sort| *sort != "name");
        if late_sort.is_none() {
            cut(&mut chosen, query, page);
        }
        Ok(Self { query, chosen, page, late_sort, total: names.len(), filtered })
    }

    /// Describes `count` items one by one, because their text takes far less memory than their JSON values.
    pub(crate) async fn print(
        &self,
        count: usize,
        describe: &(dyn Fn(usize) -> Outcome<Value> + Sync),
    ) -> Outcome {
        let (mut keys, mut texts) = (Vec::new(), Vec::with_capacity(count));
        for index in 0..count {
            let item = describe(index)?;
            keys.extend(self.late_sort.map(|sort| sort_key(field(&item, sort).unwrap_or(&Value::Null))));
            texts.push(self.query.project(item).to_string());
            consume_budget().await;
        }
        let mut order: Vec<usize> = (0..count).collect();
        if self.late_sort.is_some() {
            order.sort_by(|&a, &b| keys[a].0.total_cmp(&keys[b].0).then_with(|| keys[a].1.cmp(&keys[b].1)));
            cut(&mut order, self.query, self.page);
        }
        let items = order.iter().map(|&index| texts[index].as_str()).collect::<Vec<_>>().join(",");
        drop(texts);
        let Self { page: Some(Page { number, size }), total, filtered, .. } = *self else {
            return Ok(Reply::text(format!("[{items}]")));
        };
        let (shown, pages) = (order.len(), filtered.div_ceil(size));
        Ok(Reply::text(format!(
            "{{\"filtered_count\":{filtered},\"item_count\":{shown},\"items\":[{items}],\"page\":{number},\
             \"page_count\":{pages},\"page_size\":{size},\"total_count\":{total}}}"
        )))
    }
}

/// For items that are described already.
pub(crate) async fn respond(query: &Query, items: Vec<Value>) -> Outcome {
    let names = items.iter().map(|item| item["name"].as_str().unwrap_or_default()).collect();
    let listing = Listing::choose(query, names).await?;
    listing.print(listing.chosen.len(), &|index| Ok(items[listing.chosen[index]].clone())).await
}

/// Returns the indexes of the names that match a regular expression, in any case.
pub(crate) async fn matching(names: &[&str], filter: &str) -> Outcome<Vec<usize>> {
    let pattern = Pattern::new(&format!("(?i){filter}")).map_err(Reply::bad_request)?;
    let mut found = Vec::new();
    for (index, name) in names.iter().enumerate() {
        // KEDA adds up the queues that match, so none may be left out.
        let Some(matches) = pattern.matches(name) else {
            return Err(Reply::bad_request(format!(
                "the pattern backtracks too much on '{name}': simplify it"
            )));
        };
        found.extend(matches.then_some(index));
        consume_budget().await;
    }
    Ok(found)
}

fn cut(order: &mut Vec<usize>, query: &Query, page: Option<Page>) {
    if query.is_set("sort_reverse") {
        order.reverse();
    }
    if let Some(Page { number, size }) = page {
        order.drain(..order.len().min((number - 1) * size));
        order.truncate(size);
    }
}

fn sort_key(value: &Value) -> (f64, String) {
    match value {
        Value::Null => (f64::NEG_INFINITY, String::new()),
        Value::String(text) => (f64::INFINITY, text.clone()),
        other => (other.as_f64().unwrap_or(f64::INFINITY), other.to_string()),
    }
}
