/** `query-sample.js` tells the daemon which queries its unit's PostgreSQL has run, and which ones wait. */
import { createQueue } from '../../base/queue.ts';
import { serveOnDemand } from '../../systemd/on-demand.ts';
import { sampleQueries } from '../postgres/queries/sample.ts';

const samples = createQueue();
/** An open page asks again within this time. The next minute's sample starts the program anew. */
const idleMs = 15_000;

serveOnDemand(() => samples.run(() => sampleQueries(process.env.STATE_DIRECTORY ?? '/nonexistent')), { idleMs });
