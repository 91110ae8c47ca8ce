/** `snapshot-step.js` runs one step of a snapshot's task, in the sandbox of that step's role. */
import { serveStep } from '../snapshots/serve.ts';

void serveStep().then((code) => process.exit(code));
