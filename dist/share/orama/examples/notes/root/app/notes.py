"""Keeps notes in PostgreSQL: PUT and GET /NAME, with a bearer token."""

import hmac
import os
from contextlib import closing
from pathlib import Path

import psycopg2
from flask import Flask, Response, abort, request

AUTHORIZATION = b"Bearer " + Path(os.environ["TOKEN_FILE"]).read_bytes()
# The table is looked up in the role's own schema, and then in public, where earlier versions made it.
CREATE_TABLE = """DO $$ BEGIN
    IF to_regclass('notes') IS NULL THEN
        PERFORM pg_advisory_xact_lock(hashtext('notes'));
        CREATE TABLE IF NOT EXISTS notes (name text PRIMARY KEY, body bytea);
    END IF;
END $$"""

app = Flask(__name__)


def query(statement: str, *values: str | bytes) -> bytes | None:
    """Runs a statement in a transaction, and returns the first value of its result."""
    with closing(psycopg2.connect("")) as connection, connection, connection.cursor() as cursor:
        cursor.execute(CREATE_TABLE)
        cursor.execute(statement, values)
        row = cursor.fetchone() if cursor.description else None
        return bytes(row[0]) if row else None


@app.before_request
def authenticate() -> None:
    if not hmac.compare_digest(request.headers.get("Authorization", "").encode(), AUTHORIZATION):
        abort(401)


@app.put("/<name>")
def write(name: str) -> Response:
    query("INSERT INTO notes VALUES (%s, %s) ON CONFLICT (name) DO UPDATE SET body = excluded.body", name, request.get_data())
    return Response(status=204)


@app.get("/<name>")
def read(name: str) -> Response:
    body = query("SELECT body FROM notes WHERE name = %s", name)
    return Response(body, status=404 if body is None else 200, mimetype="text/plain")
