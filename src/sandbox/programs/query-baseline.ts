/** `query-baseline.js` stores the counters of the queries in its unit's PostgreSQL. Exit code 1: it has failed. */
import { baselineLimitMs } from '../../ports/rehearsal.ts';
import { takeBaseline } from '../postgres/queries/recorded.ts';

takeBaseline(process.env.STATE_DIRECTORY ?? '/nonexistent', AbortSignal.timeout(baselineLimitMs)).catch(
  (thrown: unknown) => {
    process.stderr.write(`cannot store the baseline of the queries: ${String(thrown)}\n`);
    process.exitCode = 1;
  },
);
