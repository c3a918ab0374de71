//! What a request needs of whom the rules are for. It is found out from the request as a whole, before anything is done or passed on.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::http::{Method, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use tables::{Topic, Values};
use weir_network::authentication::Visitor;
use weir_network::authorization::STALE_ACLS;
use weir_network::quotas::Toll;

use super::answer::Refusal;
use super::deeds::Deeds;
use super::request::Path;
use super::route::Whole;
use super::{Inner, each, parsed, transaction};
use crate::Rights;
use crate::rights::{Denied, Need, TO_CHANGE, TO_PUT, TOO_MANY_MADE};

impl Inner {
    /// Refuses a request unless all that it needs is allowed, by the rules and by the quota of mutations.
    pub(super) async fn permit(
        &self,
        path: &Path,
        whole: &Whole,
        visitor: &Visitor,
        toll: &Toll,
    ) -> Result<Deeds, Refusal> {
        if self.rights.are_stale_for(visitor) {
            return Err(model::Error::Unavailable(STALE_ACLS.to_owned()).into());
        }
        let forbidden = |denied: Denied| Refusal::of_guard(denied.to_string());
        if *path == Path::Cluster {
            self.rights.of_cluster(visitor, true).map_err(forbidden)?;
        }
        let needs = self.needs(path, whole).await?;
        for (topic, need) in &needs {
            self.rights.of_table(visitor, *need, topic, true).map_err(forbidden)?;
        }
        // A request that writes rows is about no group.
        if needs.iter().all(|(_, need)| *need != Need::Write) {
            for group in super::groups::named(path, whole).await? {
                self.rights.of_group(visitor, &group).map_err(forbidden)?;
            }
        }
        let makes = self.creates && ![Method::DELETE, Method::PATCH].contains(&whole.head.method);
        let (mut missing, mut altered) = (Vec::new(), None);
        for (topic, need) in needs {
            match need {
                Need::Create if makes && !self.rights.exists(&topic) => missing.push(topic),
                Need::Configure => {
                    altered = Some((topic, parsed(whole.body.clone(), each::Asked::read).await?.changes()))
                }
                _ => {}
            }
        }
        if !missing.is_empty() && !toll.may_make(missing.len()) {
            return Err(Refusal::new(
                StatusCode::TOO_MANY_REQUESTS,
                "unavailable",
                TOO_MANY_MADE,
            ));
        }
        Ok(Deeds {
            rights: self.rights.clone(),
            visitor: visitor.clone(),
            missing,
            altered,
            status: None,
        })
    }

    async fn needs(&self, path: &Path, whole: &Whole) -> Result<BTreeSet<(String, Need)>, Refusal> {
        let (method, headers) = (&whole.head.method, &whole.head.headers);
        let is_asked_first = headers.contains_key(header::IF_MATCH) || headers.contains_key(header::IF_NONE_MATCH);
        let (topic, needs) = match (path, method) {
            (Path::Tables, &Method::POST) => {
                let asked = parsed(whole.body.clone(), transaction::Asked::read).await?;
                let needs: BTreeSet<_> = asked.needs().collect();
                return Ok(needs
                    .into_iter()
                    .map(|(topic, need)| (topic.to_owned(), need))
                    .collect());
            }
            (Path::Tables | Path::Cluster | Path::Elsewhere, _) => return Ok(BTreeSet::new()),
            (Path::Table(topic), &Method::POST) => {
                let asked = parsed(whole.body.clone(), each::Asked::read).await?;
                let mut needs = asked.needs().to_vec();
                needs.extend(self.need_for_indexes(topic, &asked)?);
                (topic, needs)
            }
            (Path::Row(topic, _), &Method::PUT | &Method::DELETE) if !is_asked_first => (topic, TO_PUT.to_vec()),
            (Path::Table(topic) | Path::Row(topic, _), &Method::GET | &Method::HEAD) => (topic, vec![Need::Read]),
            (Path::Table(topic) | Path::Row(topic, _), _) => (topic, TO_CHANGE.to_vec()),
        };
        Ok(needs.into_iter().map(|need| (topic.clone(), need)).collect())
    }

    /// A request gives a table the indexes that it names, even one that only reads, and also a table that is just being made by another.
    fn need_for_indexes(&self, name: &str, asked: &each::Asked) -> Result<Option<Need>, Refusal> {
        let wanted = asked.indexes()?;
        Ok(match self.node.image().topic(name).map(|topic| topic.id) {
            _ if wanted.is_empty() => None,
            None => Some(Need::Make),
            id if id == asked.given().id() => None,
            Some(_) => {
                let has = Topic::new(self.tables.clone(), name, Values::Json, Vec::new()).indexes();
                wanted
                    .iter()
                    .any(|index| !has.contains(index))
                    .then_some(Need::Configure)
            }
        })
    }
}

/// Has an answer that goes on and on, such as the changes of a table, break off when its reader may read no longer.
pub(super) fn while_allowed(response: Response, rights: Arc<Rights>, visitor: Visitor, topic: String) -> Response {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    response.map(|body| {
        Body::new(Watched {
            body,
            rights,
            visitor,
            topic,
        })
    })
}

struct Watched {
    body: Body,
    rights: Arc<Rights>,
    visitor: Visitor,
    topic: String,
}

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let allowed = || {
            self.rights
                .of_table(&self.visitor, Need::Read, &self.topic, true)
                .is_ok()
        };
        Poll::Ready(match frame {
            Some(_) if !self.visitor.holds() || !allowed() => {
                Some(Err(axum::Error::new("its reader may read no longer")))
            }
            frame => frame,
        })
    }
}
