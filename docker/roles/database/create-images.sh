#!/bin/sh
# Patroni post_init script. Creates the application's role and database, once, on the node that
# bootstraps the cluster. $1 is the connection string, and IMAGES_PASSWORD is the role's password.
set -eu

psql -Xq -v ON_ERROR_STOP=1 -v password="$IMAGES_PASSWORD" "$1" << 'END'
CREATE ROLE images LOGIN PASSWORD :'password';
CREATE DATABASE images OWNER images;
END
