#!/bin/bash
# Imports the image of the process that holds a pod's namespaces, since no registry can be reached.
set -euo pipefail
cd "$(mktemp --directory)"
tar --create --file layer.tar --directory /run/ticketrail/debian/usr/bin catatonit
read -r digest _ < <(sha256sum layer.tar)
cat >config.json <<END
{"os": "linux", "architecture": "$(dpkg --print-architecture)", "rootfs": {"type": "layers", "diff_ids": ["sha256:$digest"]},
 "config": {"User": "65535:65535", "Entrypoint": ["/catatonit", "-P"]}}
END
echo '[{"RepoTags": ["localhost/pause:test"], "Config": "config.json", "Layers": ["layer.tar"]}]' >manifest.json
tar --create manifest.json config.json layer.tar | ctr images import -
