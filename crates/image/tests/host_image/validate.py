"""Fails unless the file is valid CycloneDX 1.6 whose package URLs parse and whose references are unique."""

import json
import sys

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from packageurl import PackageURL

with open(sys.argv[1], encoding="utf-8") as file:
    text = file.read()
if error := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
    sys.exit(str(error))
components = json.loads(text)["components"]
for component in components:
    if component["type"] != "operating-system":
        PackageURL.from_string(component["purl"])
if len({component["bom-ref"] for component in components}) != len(components):
    sys.exit("two components have the same bom-ref")
