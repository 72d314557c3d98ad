"""Runs the same programs on rqlite and on Python's own SQLite, and compares what they observe.

host_sql_full.rs starts the nodes. pyrqlite commits each statement, so SQLite runs in autocommit mode.
"""

import os
import socket
import sqlite3
import unittest
from collections.abc import Iterator
from datetime import datetime

import pyrqlite.dbapi2
import sqlalchemy as sa
from alembic import command
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.migration import MigrationContext
from pyrqlite.connections import Connection
from sqlalchemy.dialects.sqlite import insert
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

HOST: str = os.environ["RQLITE_HOST"]
PASSWORD: str = os.environ["RQLITE_PASSWORD"]
socket.setdefaulttimeout(60)


class Base(DeclarativeBase):
    pass


class Login(Base):
    __tablename__ = "logins"
    id: Mapped[int] = mapped_column(primary_key=True)
    user_id: Mapped[int] = mapped_column(sa.ForeignKey("users.id"), index=True)
    expires: Mapped[datetime]
    token: Mapped[str] = mapped_column(sa.Text, server_default=sa.FetchedValue())


class User(Base):
    __tablename__ = "users"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(sa.String(40))
    active: Mapped[bool] = mapped_column(server_default=sa.true())
    logins: Mapped[list[Login]] = relationship(cascade="all, delete-orphan")


def connect() -> Connection:
    """As the manual says: pyrqlite 2.2.3 puts a line break into the header of a password as long as ours."""
    db = pyrqlite.dbapi2.connect(host=HOST, user="client", password=PASSWORD)
    db._headers["Authorization"] = db._headers["Authorization"].replace("\n", "")
    return db


def use_cursor(connection: sqlite3.Connection | Connection) -> Iterator[object]:
    cursor = connection.cursor()
    cursor.execute("CREATE TABLE item (id INTEGER PRIMARY KEY, name TEXT UNIQUE, price REAL, image BLOB, sold TEXT)")
    add = "INSERT INTO item VALUES (NULL, ?, ?, ?, ?)"
    yield cursor.execute(add, ("café; 'au lait'", 2.5, b"\x00\xff", "2001-02-03")).lastrowid
    cursor.executemany(add, [("tea", 2.0, None, "2999-01-01"), ("", -0.1, b"", "2998-01-01")])
    yield cursor.rowcount
    try:
        cursor.execute("INSERT INTO item (name) VALUES ('new'), ('tea') RETURNING id")
    except connection.Error as error:
        yield "UNIQUE constraint failed: item.name" in str(error)
    for sql in [
        "SELECT * FROM item; -- all",
        "SELECT substr(image, 2), price * 3, upper(name), 9223372036854775807 FROM item WHERE id = 1",
        "SELECT nullif(name, 'tea'), iif(id = 2, NULL, id) FROM item ORDER BY name DESC",
        "UPDATE item SET sold = date(sold, '+1 day') RETURNING id, sold",
        "UPDATE item SET name = hex(randomblob(16))",
        "DELETE FROM item WHERE datetime(sold) < CURRENT_TIMESTAMP",
        "SELECT count(DISTINCT name) FROM item",
        "DROP TABLE item",
    ]:
        cursor.execute(sql)
        # In pyrqlite, fetchall() never returns after an UPDATE without RETURNING.
        yield sql, [tuple(row) for row in cursor.fetchall()] if cursor.description else max(cursor.rowcount, 0)
    connection.close()


def use_orm(session: Session) -> Iterator[object]:
    logins = [Login(expires=datetime(year, 1, 2, 3, 4, 5, 600)) for year in (2001, 2998, 2999)]
    user = User(name="grace", logins=logins)
    session.add(user)
    session.commit()
    yield user.id, user.active, [(login.id, login.expires) for login in logins]
    yield len({login.token for login in logins})
    expired = sa.delete(Login).where(sa.func.datetime(Login.expires) < sa.func.now())
    yield session.scalars(expired.returning(Login.id)).all()
    user.active = False
    session.execute(insert(User).values(id=1, name="").on_conflict_do_update(["id"], set_={"name": "lovelace"}))
    session.commit()
    counts = sa.select(User.name, User.active, sa.func.count(Login.id)).outerjoin(Login).group_by(User.id)
    yield session.execute(counts.order_by(User.id)).all()
    session.delete(user)
    session.commit()
    yield session.scalar(sa.select(sa.func.count(Login.id)))


def migrate_and_use(engine: sa.Engine) -> Iterator[object]:
    with engine.connect() as connection:
        # Reflection needs the version, and sqlalchemy-rqlite 2.0 never asks for it.
        version = connection.exec_driver_sql("SELECT sqlite_version()").scalar_one()
        engine.dialect.server_version_info = tuple(map(int, version.split(".")))
        config = Config(attributes={"connection": connection})
        config.set_main_option("script_location", ".")
        command.upgrade(config, "head")
        yield compare_metadata(MigrationContext.configure(connection), Base.metadata)
        yield connection.exec_driver_sql("SELECT sql FROM sqlite_master ORDER BY name").all()
        with Session(connection) as session:
            yield from use_orm(session)
        command.downgrade(config, "-1")
        yield connection.exec_driver_sql("SELECT * FROM users, alembic_version ORDER BY id").all()
        command.downgrade(config, "base")
        yield sa.inspect(connection).get_table_names()
    engine.dispose()


class Clients(unittest.TestCase):
    maxDiff = None

    def test_pyrqlite(self) -> None:
        plain = sqlite3.connect(":memory:", isolation_level=None)
        ours = connect()
        self.assertEqual(list(use_cursor(plain)), list(use_cursor(ours)))

    def test_sqlalchemy_with_alembic(self) -> None:
        plain = sa.create_engine("sqlite://", isolation_level="AUTOCOMMIT")
        ours = sa.create_engine("rqlite+pyrqlite://", creator=connect)
        self.assertEqual(list(migrate_and_use(plain)), list(migrate_and_use(ours)))
