/** Answers the daemon's log queries. It can read the whole journal, and returns only the lines of services. */

import { isCount, isText } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import type { LogSearch } from '../../services/log-signs.ts';
import { createMask } from '../../services/secrets/mask.ts';
import { readMasks } from '../../systemd/credentials.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createJournalReader } from '../../systemd/journal.ts';
import { readServiceLog } from '../../systemd/logs.ts';
import { serveOnDemand } from '../../systemd/on-demand.ts';
import { servicePaths } from '../../systemd/service-paths.ts';

const journal = createJournalReader(20_000);

function isQuery(value: unknown): value is LogSearch {
  const fields = Object(value) as Record<string, unknown>;
  const { service, release = '', process = '', job = '', cursor = '', pattern = '', sinceMs = 0, limit } = fields;
  const hasTexts =
    [service, release, process, job, cursor].every((text) => isText(text, 300)) && isText(pattern, 1_000);
  return hasTexts && typeof sinceMs === 'number' && isCount(limit);
}

serveOnDemand(async (query) => {
  if (!isQuery(query)) throw new ClusterError('usage', 'invalid log query');
  const paths = servicePaths(hostPaths(), query.service);
  return readServiceLog(
    { journal, events: paths.events, nowMs: Date.now(), mask: createMask(readMasks(paths)) },
    query,
  );
});
