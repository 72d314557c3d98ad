"""Creates users and their logins."""

import sqlalchemy as sa
from alembic import op

revision: str = "create_tables"
down_revision: str | None = None


def upgrade() -> None:
    users = op.create_table("users", sa.Column("id", sa.Integer, primary_key=True), sa.Column("nick", sa.String(40)))
    op.create_table(
        "logins",
        sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("user_id", sa.Integer, sa.ForeignKey("users.id"), nullable=False, index=True),
        sa.Column("expires", sa.DateTime, nullable=False),
        sa.Column("token", sa.Text, nullable=False, server_default=sa.text("(hex(randomblob(16)))")),
    )
    op.bulk_insert(users, [{"nick": "ada"}, {"nick": "o'brien; --"}])


def downgrade() -> None:
    op.drop_table("logins")
    op.drop_table("users")
