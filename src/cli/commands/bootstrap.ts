/** `claudecluster bootstrap`: records once which cluster a node creates or joins. A node never decides that itself. */

import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { type Context, configFile, type GlobalOptions, printResult } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface BootstrapOptions extends GlobalOptions {
  cluster: string;
  voter: string[];
  worker?: string[];
  join?: boolean;
}

export const register: Register = (program) => {
  withGlobals(program.command('bootstrap'))
    .description('set the cluster that a manually configured node creates or joins')
    .requiredOption('--cluster <id>', 'cluster ID, as in the certificates (required)')
    .requiredOption('--voter <name=host:port...>', 'name and etcd peer address of each initial voter (required)')
    .option('--worker <name...>', 'names of the initial workers (default: none; later workers need approval)')
    .option('--join', 'join a running cluster after `etcdctl member add` (default: create a new cluster)')
    .examples(
      'claudecluster bootstrap --config /etc/claudecluster/config.yaml --cluster prod-1 \\',
      '  --voter n1=10.0.0.1:2380 n2=10.0.0.2:2380 n3=10.0.0.3:2380',
    )
    .runs(bootstrap);
};

async function bootstrap(ctx: Context, options: BootstrapOptions): Promise<ExitCode> {
  const [{ loadNodeConfig }, { bootstrapPaths, bootstrapSchema }, { identityOfPem }] = await Promise.all([
    import('../../config/node.ts'),
    import('../../cluster/members/bootstrap-files.ts'),
    import('../../api/identity.ts'),
  ]);
  const config = loadNodeConfig(configFile(ctx, options));
  const { cert } = config.tls;
  // The certificate may be installed later. If it exists, it catches a typo before the ID becomes permanent.
  const certClusterId = existsSync(cert) ? identityOfPem(readFileSync(cert), cert).clusterId : options.cluster;
  if (certClusterId !== options.cluster) {
    throw new ClusterError('usage', "--cluster does not match this node's certificate", {
      nodeId: config.nodeId,
      seen: options.cluster,
      wanted: `${certClusterId}, as in ${cert}`,
      next: 'use the ID from the certificate, or issue certificates for the ID that you specified',
    });
  }
  const initialCluster = options.voter.map(parseVoter);
  if (config.role === 'voter' && !initialCluster.some(({ name }) => name === config.nodeId)) {
    throw new ClusterError('usage', `--voter does not include this node, ${config.nodeId}`, {
      nodeId: config.nodeId,
      seen: initialCluster.map(({ name }) => name).join(', '),
      wanted: `${config.nodeId} among the voters`,
      next: 'list all initial voters including this node, or set role: worker',
    });
  }
  const paths = bootstrapPaths(nodePaths(config.base).data);
  for (const file of [paths.cluster, paths.bootstrap]) {
    if (!existsSync(file)) continue;
    throw new ClusterError('usage', `${config.nodeId} is already bootstrapped`, {
      nodeId: config.nodeId,
      seen: file,
      wanted: 'a node that belongs to no cluster yet',
      next: 'a node can be bootstrapped only once; use an empty base directory for a new node',
    });
  }
  const nodes = [...initialCluster.map(({ name }) => name), ...(options.worker ?? [])];
  const kind = options.join === true ? ('join' as const) : ('new' as const);
  mkdirSync(paths.data, { recursive: true });
  writeJsonAtomic(paths.bootstrap, bootstrapSchema.parse({ clusterId: options.cluster, kind, initialCluster, nodes }));
  const text = line(`${config.nodeId} will ${kind === 'new' ? 'create' : 'join'} ${options.cluster}: start its daemon`);
  return printResult(ctx, options, { nodeId: config.nodeId, clusterId: options.cluster, file: paths.bootstrap }, [
    text,
  ]);
}

function parseVoter(text: string): { name: string; peer: string } {
  const [, name, peer] = /^([a-z0-9][a-z0-9-]*)=(\S+:\d{1,5})$/.exec(text) ?? [];
  if (name !== undefined && peer !== undefined) return { name, peer };
  throw new ClusterError('usage', `--voter ${text}: invalid format`, { wanted: 'NODE=HOST:PORT', next: 'see --help' });
}
