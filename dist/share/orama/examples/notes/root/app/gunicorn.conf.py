"""Keeps Gunicorn from running code that lies in the service's data folder.

That folder is the working directory. Gunicorn puts it on the module path,
and would read its configuration from there if this file were not named.
"""
import os
import sys

sys.path[:] = [path for path in sys.path if path != os.getcwd()]
