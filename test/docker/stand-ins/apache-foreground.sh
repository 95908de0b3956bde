#!/bin/sh -e
# shellcheck source=/dev/null
. /etc/apache2/envvars
mkdir -p "$APACHE_RUN_DIR"
exec apache2 -DFOREGROUND "$@"
