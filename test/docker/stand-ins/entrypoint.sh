#!/bin/sh
# Like the entrypoints of the node and php images, this passes options to the image's main program.
case $1 in
  -*) exec "$MAIN_PROGRAM" "$@" ;;
  *) exec "$@" ;;
esac
