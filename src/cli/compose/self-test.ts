/** Checks during staging that a build loads on this host with this Node.js. It is fast and has no side effects. */
import satisfies from 'semver/functions/satisfies.js';
import { ownVersion } from '../../client/own-version.ts';
import { ClusterError } from '../../errors.ts';

/** Returns the checks that passed. Throws ClusterError 'self-test-failed' or 'release-invalid'. */
export async function selfTest(bundle: string, nodeVersion: string): Promise<string[]> {
  const own = await ownVersion(bundle);
  if (own === null) {
    throw new ClusterError('release-invalid', 'version.json is missing beside the bundle', {
      seen: bundle,
      wanted: 'a build with version.json',
      next: 'npm run build, or node scripts/write-version.js DIR',
    });
  }
  // Accept nightlies and release candidates of a supported Node.js version.
  if (!satisfies(nodeVersion, own.node, { includePrerelease: true })) {
    throw new ClusterError('self-test-failed', 'the build does not support this Node.js version', {
      seen: nodeVersion,
      wanted: own.node,
      next: 'install a Node.js version in this range on the host',
    });
  }
  const { loadProto } = await import('../../api/proto.ts');
  const { Server } = await import('@grpc/grpc-js');
  const proto = loadProto();
  new Server().addService(proto.agent, {});
  await Promise.all([
    import('../../daemon/compose/daemon.ts'),
    import('../../adapters/etcd/store.ts'),
    import('../../config/client.ts'),
    import('../commands/node.ts'),
    import('./audit-manual-command.ts'),
    import('./transfer.ts'),
    import('../../agent/node/node-commands.ts'),
  ]);
  // Every command parses its configuration, so the compile cache should have the parser.
  (await import('../../base/yaml-file.ts')).parseSettings('a:\n  - b: "c" # d\n    e: { f: 1 }\n', 'a sample');
  return [
    `version.json of ${own.version}`,
    `Node ${nodeVersion} in ${own.node}`,
    'wire contract',
    'gRPC',
    'daemon',
    'etcd client',
  ];
}
