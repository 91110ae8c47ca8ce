#!/bin/sh
# The worker is healthy if it wrote a report in the last minute.
[ -n "$(find "${STATE_DIRECTORY:-.}/load" -mmin -1)" ]
