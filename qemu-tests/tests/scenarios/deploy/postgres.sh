#!/usr/bin/env bash
# Takes the steps of the official image's entry script: a new cluster, a temporary server, and then the real one.
set -Eeuo pipefail
mkdir -p "$PGDATA"
chmod 00700 "$PGDATA"
chmod 03775 /var/run/postgresql
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    initdb --username=postgres --pwfile=<(printf '%s\n' "$POSTGRES_PASSWORD")
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    pg_ctl -o "-c listen_addresses=''" -w -t 600 start
    psql -v ON_ERROR_STOP=1 --username=postgres <<<'CREATE TABLE items (name text PRIMARY KEY, content text)'
    pg_ctl -m fast -w -t 600 stop
fi
exec "$@"
