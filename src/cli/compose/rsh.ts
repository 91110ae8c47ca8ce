/**
 * `claudecluster rsh` (hidden): the remote shell for rsync. It uses the cluster's own channel, so no SSH or extra keys
 * are needed (P9).
 */

import { parseRshArguments } from '../../base/rsh-command.ts';
import type { ExitCode } from '../../front/exit-codes.ts';

export async function rsh(argv: string[]): Promise<ExitCode> {
  const { configFile, nodeId, address, service, rsyncArgv } = parseRshArguments(argv);
  const [{ runRsh }, { loadClientConfig }, { openTransferPipe }, { loadTls }] = await Promise.all([
    import('../../adapters/rsync/rsh.ts'),
    import('../../daemon/config.ts'),
    import('../../grpc/transfer-client.ts'),
    import('../../grpc/tls.ts'),
  ]);
  return runRsh({
    argv: rsyncArgv,
    openPipe: (direction, hash, capabilities) => {
      const tls = loadTls(loadClientConfig(configFile).tls);
      const channel = nodeId === null ? {} : { nodes: [nodeId] };
      return openTransferPipe(address, tls, { direction, hash, service, capabilities, channel });
    },
  });
}
