#!/bin/sh
# s6 service script. s6 is PID 1 and supervises `gossipd run`.
exec gossipd run -- /usr/local/lib/gossipd/node /srv/web.js
