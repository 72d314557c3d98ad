# Writes the running server's settings, roles and databases to stdout. The working directory is the data folder.
set -eu
export PGHOST="$PWD" PGUSER=postgres
export PGOPTIONS='-c idle_session_timeout=0'

# pg_dumpall would skip these without a word, and a restore would then drop them.
closed=$(psql -XAtc "SELECT datname FROM pg_database WHERE NOT datallowconn AND datname <> 'template0' AND datconnlimit <> -2")
if [ -n "$closed" ]; then
  echo "cannot back up databases that allow no connections: $closed; use CONNECTION LIMIT 0 instead" >&2
  exit 1
fi

# pg_dumpall leaves out the settings of ALTER SYSTEM. As comments, they keep the dump readable for psql.
sed 's/^/-- postgresql.auto.conf: /' db/postgresql.auto.conf
# A restore has no folders for tablespaces. A blocked table fails the backup instead of hanging it.
exec pg_dumpall --no-tablespaces --lock-wait-timeout=600000
