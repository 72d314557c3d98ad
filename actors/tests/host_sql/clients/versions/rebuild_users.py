"""A batch migration: Alembic reflects the table, copies it, drops it and renames the copy."""

import sqlalchemy as sa
from alembic import op

revision: str = "rebuild_users"
down_revision: str | None = "create_tables"


def upgrade() -> None:
    with op.batch_alter_table("users") as users:
        users.alter_column("nick", new_column_name="name", nullable=False)
        users.add_column(sa.Column("active", sa.Boolean, nullable=False, server_default=sa.true()))


def downgrade() -> None:
    with op.batch_alter_table("users") as users:
        users.drop_column("active")
        users.alter_column("name", new_column_name="nick", nullable=True)
