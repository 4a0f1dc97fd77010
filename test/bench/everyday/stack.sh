# SPDX-License-Identifier: Apache-2.0
# Writes a Compose project and its image into the directory $0: five small web servers, each with a health check at Docker's default interval.
busybox=$(command -v busybox) && ! ldd "$busybox" >/dev/null 2>&1 || { echo "the containers need a static BusyBox: install busybox-static" >&2; exit 1; }
install -D "$busybox" "$0/root/bin/busybox"
cd "$0"
for name in sh httpd wget; do ln -sf busybox root/bin/$name; done
echo well >root/index.html
tar -cf root.tar -C root .
sum=$(sha256sum root.tar)
echo '{"os": "linux", "architecture": "amd64", "rootfs": {"type": "layers", "diff_ids": ["sha256:'"${sum%% *}"'"]}}' >web.json
echo '[{"RepoTags": ["web:1"], "Config": "web.json", "Layers": ["root.tar"]}]' >manifest.json
tar -cf web.tar manifest.json web.json root.tar
echo services: >compose.yaml
for n in 1 2 3 4 5; do
	echo "  web$n: {image: 'web:1', command: httpd -f, restart: always, healthcheck: {test: wget -qO- 127.0.0.1}}" >>compose.yaml
done
