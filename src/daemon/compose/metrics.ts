/** Serves /metrics, if the configuration has an address for it. */
import { keys } from '../../base/store-keys.ts';
import type { Control } from '../../cluster/control/control-api.ts';
import type { Journal } from '../../cluster/journal/journal.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { asClusterError } from '../../errors.ts';
import { readTrialView } from '../../guard/trial/trial-view.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Store } from '../../ports/store.ts';
import type { WriteProbe } from '../write-probe.ts';
import type { NodeContext } from './context.ts';
import type { SelfStatus } from './self.ts';
import type { LocalServices } from './services.ts';

/** What a voter knows of the cluster. */
export interface ClusterFacts {
  leads(): boolean;
  control: Control;
  deployments: { control: Pick<ServiceControl, 'list'> };
  journal: Pick<Journal, 'list' | 'get'>;
  store: Pick<Store, 'list'>;
  /** Null if the write probe is disabled. */
  probe: Pick<WriteProbe, 'gaps' | 'lastMsAgo' | 'longestMs'> | null;
}

/** Serves until `signal` aborts. Never rejects, because a node works without metrics. @param facts null on a worker */
export async function serveMetrics(
  context: NodeContext,
  self: SelfStatus,
  local: Pick<LocalServices, 'totals' | 'summaries'>,
  facts: ClusterFacts | null,
  signal: AbortSignal,
): Promise<void> {
  const { config, clock, logger, tls, revoked, release } = context;
  if (config.metrics === undefined || signal.aborted) return;
  try {
    const [{ createMetrics }, { listenHttp }] = await Promise.all([
      import('../../web/metrics.ts'),
      import('../../web/listener.ts'),
    ]);
    const notOnWorker = async (): Promise<never> => {
      throw new Error('a worker has no cluster metrics');
    };
    const metrics = createMetrics({
      version: release,
      node: () => ({
        healthy: self.isHealthy(),
        leads: facts?.leads() ?? false,
        certificateUntil: self.describe().certificate?.until ?? '',
        trial: readTrialView(config.base, clock),
        now: clock.wallIso(),
        probe: facts?.probe
          ? { gapsMs: facts.probe.gaps(), lastMsAgo: facts.probe.lastMsAgo(), longestMs: facts.probe.longestMs() }
          : null,
      }),
      traffic: async () => ({ totals: await local.totals(), instances: local.summaries() }),
      status: facts === null ? notOnWorker : () => facts.control.status(),
      ended: facts === null ? notOnWorker : trackEndedUpdates({ journal: facts.journal, nodeId: config.nodeId, clock }),
      services: facts === null ? notOnWorker : () => facts.deployments.control.list(),
      quarantined: async () => (await facts?.store.list(keys.quarantine, { keysOnly: true }))?.length ?? 0,
    });
    const listener = await listenHttp({
      listen: config.metrics.listen,
      tls,
      revoked,
      routes: {
        '/metrics': async (response) => {
          const text = await metrics.render();
          response.writeHead(200, { 'content-type': metrics.contentType });
          response.end(text);
        },
      },
    });
    logger.info({ address: listener.address }, 'serving metrics');
    signal.addEventListener('abort', listener.close, { once: true });
    if (signal.aborted) listener.close();
  } catch (thrown) {
    logger.error({ err: asClusterError(thrown).toJSON() }, 'cannot serve metrics');
  }
}

/** Number of recent updates to read. No more than these end between two scrapes. */
const recentUpdates = 5;

export interface EndedDeps {
  journal: Pick<Journal, 'list' | 'get'>;
  nodeId: string;
  clock: Pick<Clock, 'wallIso'>;
}

/**
 * The returned function lists the updates that ended under this leader since its last call or its creation, so that
 * exactly one node counts each update. It throws ClusterError 'unavailable'.
 */
export function trackEndedUpdates({ journal, nodeId, clock }: EndedDeps): () => Promise<UpdateRecord[]> {
  const begun = clock.wallIso();
  let known = new Set<string>();
  return async () => {
    const ended = (await journal.list(recentUpdates)).filter(({ endedAt }) => endedAt !== '' && endedAt >= begun);
    const fresh = ended.filter(({ id }) => !known.has(id));
    const records = await Promise.all(fresh.map(({ id }) => journal.get(id)));
    known = new Set(ended.map(({ id }) => id));
    return records.filter((record) => record !== null && record.leader === nodeId) as UpdateRecord[];
  };
}
