# Writes the running server's settings, roles and databases to stdout. The working directory is the data folder.
set -eu
export PGHOST="$PWD" PGUSER=postgres
export PGOPTIONS='-c idle_session_timeout=0'

# pg_dumpall leaves out the settings of ALTER SYSTEM. As comments, they keep the dump readable for psql.
sed 's/^/-- postgresql.auto.conf: /' db/postgresql.auto.conf
# A restore has no folders for tablespaces. A blocked table fails the backup instead of hanging it.
exec pg_dumpall --no-tablespaces --lock-wait-timeout=600000
