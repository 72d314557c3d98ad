//! A short run of the differential test, which checks that the database behaves like plain SQLite.
//! `host_sql_full` has the long run.

#[path = "host_sql/differential.rs"]
mod differential;

/// `ORAMA_SQL_SEED` and `ORAMA_SQL_STATEMENTS` replay another run.
#[actix_rt::test]
async fn three_nodes_give_the_results_and_contents_of_plain_sqlite() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect(name));
    differential::run(200, setting("ORAMA_SQL_SEED", 0), setting("ORAMA_SQL_STATEMENTS", 5000)).await;
}
