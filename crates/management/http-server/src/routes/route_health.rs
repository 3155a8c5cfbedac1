//! Routes for the health of vendors.

use super::{AppState, Route, TABLES_REQUEST_TIMEOUT};
use crate::request::QueryParameters;
use api::{FalseAnswers, FalseAnswersQuery, Problem, RouteHealthList, RouteHealthQuery, Scope};
use axum::Json;
use axum::extract::State;
use axum::http::Method;
use control::routes::route_health;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            Method::GET,
            "/api/v1/route-health",
            "Destinations against vendors, with price, ASR, ACD and share",
            list,
        )
        .scope(Scope::Records)
        .query::<RouteHealthQuery>()
        .response::<RouteHealthList>(),
        Route::new(
            Method::GET,
            "/api/v1/false-answers",
            "A trunk's calls that look falsely answered, and their cost",
            false_answers,
        )
        .scope(Scope::Records)
        .timeout(TABLES_REQUEST_TIMEOUT)
        .query::<FalseAnswersQuery>()
        .response::<FalseAnswers>(),
    ]
}

async fn list(
    State(state): State<AppState>,
    QueryParameters(query): QueryParameters<RouteHealthQuery>,
) -> Result<Json<RouteHealthList>, Problem> {
    route_health::list(&state.tables.view(), &state.control.quality(), &query).map(Json)
}

async fn false_answers(
    State(state): State<AppState>,
    QueryParameters(query): QueryParameters<FalseAnswersQuery>,
) -> Result<Json<FalseAnswers>, Problem> {
    route_health::false_answers(&*state.control, &state.tables.view(), query).await.map(Json)
}
