/**
 * `claudecluster rsh` (hidden): a remote shell for rsync. It uses the cluster's own channel, so no SSH or extra keys
 * are needed (P9). Our own transfers use the same channel without a separate process (adapters/rsync/relay.ts).
 */
import { runRsh } from '../../adapters/rsync/rsh.ts';
import { loadTls } from '../../api/tls.ts';
import { openTransferPipe, type TransferPipe, type TransferRequest } from '../../api/transfer-client.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { type ClientConfig, loadClientConfig } from '../../config/client.ts';
import { ClusterError } from '../../errors.ts';

/** @param endpoint HOST:PORT, or NODE@HOST:PORT to accept only that node */
export function openPipeTo(
  endpoint: string,
  tls: ClientConfig['tls'],
  request: TransferRequest,
): Promise<TransferPipe> {
  const at = endpoint.indexOf('@');
  const channel = at > 0 ? { nodes: [endpoint.slice(0, at)] } : {};
  return openTransferPipe(endpoint.slice(at + 1), loadTls(tls), { ...request, channel });
}

export async function rsh([configFile, endpoint, ...argv]: string[]): Promise<ExitCode> {
  if (!configFile || !endpoint) {
    throw new ClusterError('usage', 'claudecluster rsh is an internal command for rsync', {
      wanted: 'rsh CONFIG [NODE@]HOST:PORT, followed by the arguments of rsync',
    });
  }
  return runRsh({ argv, openPipe: (request) => openPipeTo(endpoint, loadClientConfig(configFile).tls, request) });
}
