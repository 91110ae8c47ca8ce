/** `claudecluster init`: creates a cluster with this host as its first node. */

import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { hostAndPort, isLoopback } from '../../base/address.ts';
import { type Context, deliver, type GlobalOptions, withSession } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface InitOptions extends GlobalOptions {
  advertise: string;
  node?: string;
  publicAddress?: string[];
  cluster?: string;
}

/** Long enough for the first start of etcd and the daemon on a slow host, in ms. */
const startMs = 360_000;

export const register: Register = (program) => {
  withGlobals(program.command('init'))
    .description('create a cluster with this host as its first voter (requires root)')
    .requiredOption('--advertise <address>', 'IP address or DNS name at which other hosts reach this host (required)')
    .option(
      '--public-address <address>',
      'IP address at which clients reach this host, for the DNS records of domains; may be repeated (default: none)',
      (address: string, before: string[] = []) => [...before, address],
    )
    .option('--node <name>', 'node name (default: the hostname)')
    .option('--cluster <id>', 'cluster ID, used in its certificates (default: generated)')
    .examples('claudecluster init --advertise 10.0.0.1')
    .runs(init);
};

async function init(ctx: Context, options: InitOptions): Promise<ExitCode> {
  const [
    { addressesOf, checkEtcd, checkHost },
    { createClusterFiles },
    { certificateLifeSet, writeNodeFiles },
    { startNode },
  ] = await Promise.all([
    import('../host/host-check.ts'),
    import('../host/new-cluster.ts'),
    import('../host/node-files.ts'),
    import('../host/wait-until-ready.ts'),
  ]);
  const [{ undoInit }, { markInitRunning, undoInterruptedInit }, { checkOwnAddress }, { turnOnFirewall }] =
    await Promise.all([
      import('../host/archive-node.ts'),
      import('../host/interrupted-init.ts'),
      import('../host/own-address.ts'),
      import('../host/turn-on-firewall.ts'),
    ]);
  const [{ daemonUser, hostPaths }, { systemctl }, { lookUpUser }] = await Promise.all([
    import('../../systemd/host-paths.ts'),
    import('../../systemd/systemctl.ts'),
    import('../../root/as-owner.ts'),
  ]);
  const paths = hostPaths();
  const addresses = addressesOf(options);
  const publicAddresses = (await import('../host/public-address.ts')).parsePublicAddresses(options.publicAddress);
  const report = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  await checkOwnAddress(options.advertise, report);
  await undoInterruptedInit(ctx, { paths, systemctl, undoInit });
  await checkHost(paths, systemctl);
  await checkEtcd();
  const clusterId = options.cluster ?? `cluster-${ctx.clock.randomId(4)}`;
  await report(`creating certificates for ${clusterId}`);
  const { files, sealedRoot, recoveryKey } = await createClusterFiles(clusterId, addresses, {
    lifeMs: certificateLifeSet(paths),
  });
  const { nodeId } = addresses;
  const rootKey = join(dirname(paths.operatorConfig), 'root.key');
  let token: string;
  // From the first file on, an interrupt undoes the setup. A second interrupt must not stop that cleanup.
  ctx.interrupts('ignore');
  const markComplete = markInitRunning(paths);
  try {
    writeNodeFiles(paths, lookUpUser(daemonUser), { ...files, publicAddresses });
    writeFileSync(rootKey, sealedRoot, { mode: 0o600 });
    await startNode(ctx, 'restart', { config: paths.operatorConfig, nodeId, withinMs: startMs });
    const request = { do: 'create-token', role: 'voter', uses: 2, ttlMs: 3_600_000 } as const;
    ({ token = '' } = await withSession(ctx, { config: paths.operatorConfig }, ({ control }) =>
      control.changeMembers(request, ctx.user),
    ));
  } catch (thrown) {
    // No host has joined and the keys were never shown. A partial cluster would only block the next attempt.
    const isUndone = await undoInit(paths, ctx.clock).then(
      () => true,
      () => false,
    );
    const { code, message, detail } = asClusterError(thrown);
    const next = isUndone
      ? 'all changes to this host were undone; check `journalctl -u claudecluster`, then try again'
      : 'the cleanup failed; check `journalctl -u claudecluster`, then run `apt purge claudecluster` and reinstall the package';
    throw new ClusterError(code, `no cluster was created: ${message}`, { ...detail, next }, thrown);
  }
  // Mark the cluster as complete before the keys are shown, so that no later cleanup removes a cluster in use.
  markComplete();
  const growth = isLoopback(hostAndPort(addresses.node).host)
    ? ['Before you add hosts, give it an address that they reach:', '  claudecluster node readvertise ADDRESS']
    : [
        'To survive the loss of a host, run this on two more hosts within an hour, and enter the token:',
        `  claudecluster join ${options.advertise} --token-file -`,
        `  ${token}`,
      ];
  const text = [
    `${nodeId} is the first voter of ${clusterId}. One server is a complete cluster: you can deploy now.`,
    '',
    ...growth,
    '',
    'The recovery key decrypts the root key. Store both outside the cluster; daily operation does not need them:',
    `  ${recoveryKey}`,
    `  ${rootKey}`,
  ].join('\n');
  const document = { clusterId, nodeId, address: addresses.node, token, recoveryKey, rootKey };
  // If the recovery key is lost here, the root key can never be decrypted.
  await deliver(ctx.stdout, `${options.json ? JSON.stringify(document) : text}\n`, {
    what: `the recovery key of ${clusterId}`,
    undone: 'no cluster was created, and all changes to this host were undone',
    undo: () => undoInit(paths, ctx.clock),
    next: () => 'run `apt purge claudecluster` and reinstall the package',
  });
  await turnOnFirewall(paths, report);
  return exit.done;
}
