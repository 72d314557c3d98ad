"""A Django application that keeps documents in PostgreSQL."""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.urls import path

DATABASE = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": "db.orama.internal",
    "NAME": "postgres",
    "USER": "postgres",
    "PASSWORD": os.environ["DATABASE_PASSWORD"],
}
settings.configure(ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, SECRET_KEY="unused", DATABASES={"default": DATABASE})


def item(request: HttpRequest, name: str) -> HttpResponse:
    with connection.cursor() as cursor:
        if request.method == "PUT":
            cursor.execute("INSERT INTO items VALUES (%s, %s) ON CONFLICT DO NOTHING", [name, request.body.decode()])
            return HttpResponse()
        cursor.execute("SELECT content FROM items WHERE name = %s", [name])
        row = cursor.fetchone()
    return HttpResponse(row[0]) if row else HttpResponse(status=404)


urlpatterns = [path("item-2000000", lambda _: HttpResponse("VERSION")), path("<name>", item)]
application = get_wsgi_application()
