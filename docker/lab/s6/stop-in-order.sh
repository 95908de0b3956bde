#!/bin/sh
# SIGTERM handler for s6-svscan (`docker stop`). Stops the agent first, so that the node is drained
# and leaves the cluster before the service stops. By default, s6 would stop both concurrently.
s6-svc -wD -T 9000 -d /services/gossipd
exec s6-svscanctl -t /services
