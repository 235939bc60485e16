//! A replicated SQLite. Every member runs the same statements on a database of its own.
//!
//! [`store`] is the state machine, and [`snapshot`] copies its database. [`guard`] runs the
//! clients' [`statement`]s, and with [`functions`] sees to it that they do the same on every
//! member.

mod functions;
mod guard;
mod queries;
mod snapshot;
mod statement;
mod store;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use axum::{Json, Router};
use clap::Parser;
use raft_driver::server::Handle;
use serde::de::DeserializeOwned;
use services::{Consistency, Failure, Options, Reply, Routes};
use tokio::sync::Semaphore;

use queries::Readers;
use statement::{Answer, Rows, Statement};
use store::{Store, Transaction};

/// Each query has a thread and a connection, so further ones wait.
static QUERIES: Semaphore = Semaphore::const_new(16);

type Service = State<(Handle<Store>, Arc<Readers>)>;

fn parse<T: DeserializeOwned>(body: &[u8]) -> Reply<T> {
    serde_json::from_slice(body).map_err(|error| {
        let form = r#"a statement is written as {"sql": "SELECT ?", "parameters": [1]}"#;
        let why = format!("{error}; {form}, and a transaction as a list of those");
        Failure(StatusCode::BAD_REQUEST, why)
    })
}

fn reply(answer: Answer) -> Reply<Vec<Rows>> {
    answer.map_err(|why| Failure(StatusCode::UNPROCESSABLE_ENTITY, why))
}

async fn transaction(service: Service, headers: HeaderMap, body: Bytes) -> Reply<Json<Vec<Rows>>> {
    let (State((node, _)), statements) = (service, parse(&body)?);
    let answer = services::execute(&node, &headers, &Transaction { statements });
    Ok(Json(reply(answer.await?)?))
}

async fn execute(service: Service, headers: HeaderMap, body: Bytes) -> Reply<Json<Option<Rows>>> {
    let (State((node, _)), statements) = (service, vec![parse(&body)?]);
    let answer = services::execute(&node, &headers, &Transaction { statements });
    Ok(Json(reply(answer.await?)?.pop()))
}

/// The node's read only waits until the database is current enough. The query then has a connection
/// of its own, so commands do not wait for it.
async fn query(
    service: Service,
    how: Query<Consistency>,
    body: Bytes,
) -> Reply<Json<Option<Rows>>> {
    let (State((node, readers)), statement): (_, Statement) = (service, parse(&body)?);
    let turn = QUERIES.acquire().await;
    let run = move |()| (readers.query(statement), turn).0;
    Ok(Json(reply(how.query(&node, |_| (), run).await?)?.pop()))
}

fn routes(node: Handle<Store>, directory: &Path) -> Routes {
    let clients = Router::new()
        .route("/execute", post(execute))
        .route("/transaction", post(transaction))
        .route("/query", post(query))
        .with_state((node, Arc::new(Readers::new(directory))));
    let admin = Router::new();
    Routes { clients, admin }
}

/// A replicated SQLite.
#[derive(Parser)]
#[command(name = "service-sqlite")]
struct Arguments {
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    let Arguments { options } = Arguments::parse();
    let open = || Ok(Store::open(&options.dir, guard::STEPS_MAX)?);
    services::run(&options, open, |node| routes(node, &options.dir))
}
