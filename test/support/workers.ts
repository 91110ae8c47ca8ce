/** Adds workers to a copy of an example. They record what they do in the state directory. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** It appends to the file `trace`. While the file `busy-NAME` exists, it does not finish its stop. */
const script = `#!/bin/sh
name=$CLAUDECLUSTER_PROCESS.$CLAUDECLUSTER_REPLICA
note() { echo "$name $1 $CLAUDECLUSTER_VERSION" >> "$STATE_DIRECTORY/trace"; }
echo "I am $name, port \${PORT:-none}, queue \${QUEUE:-none}, token \${#TOKEN}"
[ -z "\${BROKEN:-}" ] || { echo 'cannot import tasks'; exit 3; }
trap 'note stops; while [ -e "$STATE_DIRECTORY/busy-$name" ]; do sleep 0.1; done; note ends; exit' TERM
echo $$ > "$STATE_DIRECTORY/pid-$name"
note starts
while :; do sleep 0.1; done
`;

/** The program of each worker. */
export const work = './work';

export function addWorkerScript(dir: string): void {
  writeFileSync(join(dir, work), script, { mode: 0o755 });
}

/** The lines of one replica in the text of `trace`, without its name. */
export const eventsOf = (trace: string, replica: string): string[] =>
  trace.split('\n').flatMap((line) => (line.startsWith(`${replica} `) ? line.slice(replica.length + 1) : []));
