/** Serves a voter's page to users who log in with a certificate, and to anonymous viewers if configured. */

import { GrpcClientPool } from '../../api/client-pool.ts';
import { createControlClient } from '../../api/control-client.ts';
import { documentFor } from '../../api/redact.ts';
import { isInstalled, type NodeConfig } from '../../config/node.ts';
import { asClusterError } from '../../errors.ts';
import type { PageClient } from '../../web/ui/site.ts';
import type { VoterPage } from '../../web/ui/voter-page.ts';
import type { NodeContext } from './context.ts';

/** This voter's own API. `control` also accepts the ids of deployments. */
type LocalApi = Pick<PageClient, 'control' | 'services'>;

/** Most connections are browser tabs that were left open. */
const maxConnections = 256;
/** The default on installed hosts, where only one daemon runs. */
const defaultListen = '127.0.0.1:7425';

function listenAddress(config: NodeConfig): string | null {
  const listen = config.http?.listen ?? (isInstalled(config) ? defaultListen : 'none');
  return listen === 'none' ? null : listen;
}

/** Serves until `signal` aborts. Never rejects, because a node works without the page. */
export async function serveVoterPage(context: NodeContext, api: LocalApi, signal: AbortSignal): Promise<void> {
  const { config, logger, tls, revoked } = context;
  const listen = listenAddress(config);
  if (listen === null || signal.aborted) return;
  try {
    const { listenHttp } = await import('../../web/listener.ts');
    /** Created for the first visitor, since most voters never have one. */
    let page: Promise<VoterPage> | null = null;
    const listener = await listenHttp({
      listen,
      tls,
      revoked,
      routes: {},
      maxConnections,
      others: async (request, response) => {
        page ??= openPage(context, api);
        await (await page).answer(request, response);
      },
    });
    logger.info({ address: listener.address }, 'serving the page');
    const close = (): void => {
      listener.close();
      void page?.then((one) => one.close());
    };
    signal.addEventListener('abort', close, { once: true });
    if (signal.aborted) close();
  } catch (thrown) {
    logger.error({ err: asClusterError(thrown).toJSON() }, 'cannot serve the page');
  }
}

async function openPage(
  { config, clock, logger, tls, revoked, audit }: NodeContext,
  api: LocalApi,
): Promise<VoterPage> {
  const { createVoterPage } = await import('../../web/ui/voter-page.ts');
  const { nodeId, advertise } = config;
  const isOpen = config.http?.anonymous === true;
  return createVoterPage({
    clock,
    tls,
    revoked,
    connect: (session) => {
      const own = { addresses: [advertise], tls: session, logger, channel: { nodes: [nodeId] } };
      const [sessionControl, pool] = [createControlClient(own), new GrpcClientPool({ tls: session })];
      return {
        control: sessionControl,
        services: sessionControl.services,
        lastChanges: (node, count) => pool.getConnection(node.address, node.nodeId).lastChanges(count),
        close: () => {
          sessionControl.close();
          pool.closeAll();
        },
      };
    },
    refused: (peer, why) =>
      audit.refusal({ who: '', fingerprint: '', peer, method: 'log in', what: 'the page', outcome: 'denied', why }),
    anonymous: isOpen ? { client: forViewers(api), who: `anonymous viewer on ${nodeId}` } : null,
  });
}

/** Returns the documents that the viewer role gets, without the log output of failed releases. */
function forViewers({ control, services }: LocalApi): PageClient {
  const redacted = async <T>(answer: Promise<T>): Promise<T> =>
    JSON.parse(documentFor({ role: 'viewer' }, await answer)) as T;
  const viewerControl: PageClient['control'] = {
    ...control,
    status: () => redacted(control.status()),
    listUpdates: (limit) => redacted(control.listUpdates(limit)),
    getUpdate: (id) => redacted(control.getUpdate(id)),
    listReleases: () => redacted(control.listReleases()),
    watch: async function* (id, after, signal) {
      for await (const event of control.watch(id, after, signal)) yield await redacted(Promise.resolve(event));
    },
  };
  return {
    control: viewerControl,
    services: {
      list: () => redacted(services.list()),
      show: (name) => redacted(services.show(name)),
      schedules: (name) => redacted(services.schedules(name)),
      traffic: (name) => redacted(services.traffic(name)),
      top: (request) => services.top({ ...request, withoutDetails: true }),
    },
    lastChanges: async () => [],
  };
}
