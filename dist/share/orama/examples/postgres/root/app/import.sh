# Loads the output of export.sh from stdin. The working directory is a new data folder, in which initdb has run.
set -eu
export PGHOST="$PWD" PGUSER=postgres
# These override the settings of roles and databases that would stop the load.
export PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0'

# The agent syncs the folder afterwards, and discards it after any failure.
pg_ctl start -s -D db -t 600 -o '--config-file=postgresql.conf -c listen_addresses= -c fsync=off -c max_wal_size=128MB' \
  -o '-c log_checkpoints=off -c checkpoint_warning=0 -c log_min_error_statement=panic' </dev/null

# The first two rules apply only to the head of the dump, so they never match a row of a table.
sed -e '0,/^--$/ { /^-- postgresql\.auto\.conf: /w /tmp/settings' -e '}' \
    -e '0,/^CREATE ROLE postgres;$/ { /^CREATE ROLE postgres;$/d }' \
    -e '/^-- PostgreSQL database cluster dump complete$/w /tmp/complete' |
  psql --no-psqlrc --quiet --set=ON_ERROR_STOP=1 --set=VERBOSITY=terse --output=/dev/null --file=-
if [ ! -s /tmp/complete ]; then
  echo 'the dump ends before its final comment' >&2
  exit 1
fi
vacuumdb --all --analyze-only --quiet
pg_ctl stop -s -D db -t 600

# The settings apply only now, since one such as synchronous_standby_names would stop the load.
sed 's/^-- postgresql\.auto\.conf: //' /tmp/settings > db/postgresql.auto.conf
# This fails if the server does not accept them, as after a major upgrade.
postgres -D db --config-file=postgresql.conf -C data_directory >/dev/null
