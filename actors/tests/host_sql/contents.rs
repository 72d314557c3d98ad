//! Compares whole databases: the schema, and every value with its type and rowid.

use rusqlite::Connection;
use serde_json::Value;

use super::nodes::Nodes;
use super::oracle::rows;
use super::request::Request;

const SCHEMA: &str = "SELECT type, name, tbl_name, sql FROM sqlite_schema WHERE name NOT GLOB '_rqlite_*' \
                      AND tbl_name NOT IN (SELECT name FROM pragma_table_list WHERE type = 'shadow') ORDER BY name";
const TABLES: &str = r#"
    SELECT name, type = 'shadow' OR name GLOB 'random_*', NOT wr,
        (SELECT group_concat(replace('typeof(#), iif(typeof(#) = ''blob'', hex(#), #)', '#', '"' || c.name || '"'))
         FROM pragma_table_xinfo(t.name) c WHERE hidden != 1)
    FROM pragma_table_list t WHERE type != 'view' AND name NOT GLOB 'sqlite_*schema' ORDER BY name"#;

/// Returns two lists of queries: those whose rows must match plain SQLite's, and those on which only the
/// replicas must agree. The latter read random values and the storage of virtual tables.
fn queries(plain: &Connection, with_rowids: bool) -> (Vec<String>, Vec<String>) {
    let (mut predictable, mut replicated) = (vec![SCHEMA.to_owned()], Vec::new());
    for table in select(plain, TABLES).as_array().unwrap() {
        let [name, columns] = [0, 3].map(|column| table[column].as_str().unwrap());
        let rowid = if with_rowids && table[2] == 1 { "rowid, " } else { "" };
        let list = if table[1] == 1 { &mut replicated } else { &mut predictable };
        list.push(format!("SELECT {rowid}{columns} FROM \"{name}\""));
        if name.starts_with("random_") {
            predictable.push(format!("SELECT count(*), count(DISTINCT token) FROM {name}"));
        }
    }
    (predictable, replicated)
}

fn select(connection: &Connection, query: &str) -> Value {
    rows(&mut connection.prepare(query).expect(query)).expect(query)
}

/// Asserts that both sides have the same rows, in any order.
fn assert_same_rows(left: &Value, right: &Value, what: &str) {
    if left == right {
        return;
    }
    let [mut left, right] = [left, right].map(|rows| rows.as_array().cloned().unwrap_or_default());
    let is_unmatched =
        |row: &Value| left.iter().position(|other| other == row).map(|at| left.remove(at)).is_none();
    let right: Vec<_> = right.into_iter().filter(is_unmatched).collect();
    assert!(left.is_empty() && right.is_empty(), "{what}\n{}\n{}", Value::from(left), Value::from(right));
}

pub async fn compare_replicas(nodes: &Nodes, plain: Connection) {
    let (predictable, replicated) = queries(&plain, true);
    let all = [predictable.as_slice(), &replicated].concat();
    let request = Request::parse(&format!("query?level=none @@ {}", all.join(" @@ ")));
    let leader = nodes.send(1, &request).await;
    for (index, query) in all.iter().enumerate() {
        assert!(leader[index]["error"].is_null(), "{query}: {}", leader[index]);
        if index < predictable.len() {
            let what = format!("SQLite and the leader differ in {query}");
            assert_same_rows(&select(&plain, query), &leader[index]["values"], &what);
        }
    }
    nodes.settle().await;
    for node in [2, 3] {
        let replica = nodes.send(node, &request).await;
        for (index, query) in all.iter().enumerate() {
            let what = format!("the leader and node {node} differ in {query}");
            assert_same_rows(&leader[index]["values"], &replica[index]["values"], &what);
        }
    }
}

/// The SQL dump must load into plain SQLite. Like SQLite's own, it need not keep implicit rowids.
pub async fn compare_dump(nodes: &Nodes, plain: Connection) {
    let dump = nodes.get(1, "/db/backup?fmt=sql").await.expect("a dump");
    let file = tempfile::NamedTempFile::new().unwrap();
    let open = || Connection::open(file.path()).unwrap();
    open()
        .execute_batch(&dump)
        .unwrap_or_else(|error| panic!("cannot load the dump: {:.400}", error.to_string()));
    let loaded = open();
    for query in queries(&plain, false).0 {
        let what = format!("SQLite and the dump differ in {query}");
        assert_same_rows(&select(&plain, &query), &select(&loaded, &query), &what);
    }
}
