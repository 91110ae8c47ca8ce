/** `claudecluster recover`: recovers the cluster on this host after a permanent loss of quorum. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { SnapshotTool } from '../../agent/backup/snapshot-tool.ts';
import { hostAndPort } from '../../base/address.ts';
import { nodePaths } from '../../base/paths.ts';
import { type Context, type GlobalOptions, jsonLine } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import type { Recovery } from '../../operator/recover/progress.ts';
import { requireNode, requireRoot } from '../host/preconditions.ts';
import type { RecoverDeps, Recovered, RecoverySource } from '../host/recover.ts';
import { type Register, withGlobals } from '../register.ts';

interface RecoverOptions extends GlobalOptions {
  fromBackup?: string;
  fromSurvivor?: boolean;
  key?: string;
  despiteTrial?: boolean;
  yes?: boolean;
}

export const register: Register = (program) => {
  withGlobals(program.command('recover'))
    .description('recover the cluster after a permanent loss of quorum (requires root)')
    .option('--from-survivor', "recover from this voter's data (this or --from-backup is required)")
    .option(
      '--from-backup <file>',
      'recover from a backup file, or an ID from `claudecluster backup list` (this or --from-survivor is required)',
    )
    .option('--key <file>', 'private key of an encrypted backup, in PEM format (default: it is not encrypted)')
    .option('--despite-trial', 'proceed even if a release is on trial on this host (default: refuse)')
    .option('--yes', 'skip the confirmation')
    .examples('claudecluster recover --from-survivor', 'claudecluster recover --from-backup ID.db')
    .addHelpText(
      'after',
      '\nRun this on one host only. It becomes the only voter; the other voters then use `join --rejoin`.',
    )
    .runs(runRecovery);
};

async function runRecovery(ctx: Context, options: RecoverOptions): Promise<ExitCode> {
  const [{ endRecover, recover }, { stampOf }, { readRecovery }, { asOwner }] = await Promise.all([
    import('../host/recover.ts'),
    import('../host/archive-node.ts'),
    import('../../operator/recover/progress.ts'),
    import('../../root/as-owner.ts'),
  ]);
  const deps = await loadRecoverDeps();
  const { data } = nodePaths(deps.config.own);
  const source = sourceOf(ctx, deps, options);
  await refuseBesideOriginal(deps);
  const last = asOwner(deps.owner, () => readRecovery(data));
  // An unfinished recovery is not resumed if its store has lost the quorum since.
  const unfinished = last?.phase === 'starting' && !(await isStoreServing(deps)) ? null : last;
  if (unfinished === null || unfinished.phase === 'making') {
    await checkRecoveryAllowed(deps, source, options);
    await deps.tool();
  }
  const id = stampOf(ctx.clock);
  const from = source.kind === 'survivor' ? "this host's own data" : source.file;
  const recovery: Recovery =
    unfinished === null
      ? { id, from, phase: 'making' }
      : { ...unfinished, ...(unfinished.phase === 'making' ? { from } : {}) };
  if (!(await confirmRecovery(ctx, deps, recovery, options))) return exit.done;
  const done = await recover(ctx, deps, recovery, source);
  if (options.json) await jsonLine(ctx, { ...done, notes: [secretsNote.join('\n')] });
  else await ctx.stdout.write(recoveryInstructions(deps, done).join('\n'));
  const failure = ctx.stdout.failure();
  if (failure !== null) {
    const next = 'run the same command again to print them';
    throw new ClusterError('disk', 'the new recovery key and the token were not delivered', {
      seen: failure.seen,
      next,
    });
  }
  await endRecover(deps);
  return exit.done;
}

/** Throws ClusterError 'operator-needed' or 'refused' if this host cannot run a recovery. */
async function loadRecoverDeps(): Promise<RecoverDeps> {
  const [{ loadNodeConfig, isInstalled }, { daemonUser, hostPaths }, { lookUpUser }] = await Promise.all([
    import('../../config/node.ts'),
    import('../../systemd/host-paths.ts'),
    import('../../root/as-owner.ts'),
  ]);
  const paths = hostPaths();
  requireRoot('recover a cluster');
  // The daemon must be able to read its configuration, regardless of root's umask.
  process.umask(0o022);
  const next = 'run this on an installed host that was a voter; on a new host, run `claudecluster init` first';
  requireNode(paths, next);
  const config = loadNodeConfig(paths.nodeConfig);
  const { etcd, nodeId, role } = config;
  if (!isInstalled(config) || role !== 'voter' || etcd === undefined || 'endpoints' in etcd) {
    throw new ClusterError('refused', `${nodeId} does not run an etcd member`, { nodeId, seen: role, next });
  }
  return { config, etcd, paths, owner: lookUpUser(daemonUser), tool: () => toolFor(etcd.binary) };
}

/** The last steps of a recovery go to the node's address. A host whose former address is merely taken may recover. */
async function refuseBesideOriginal({ paths, config }: RecoverDeps): Promise<void> {
  const { findAddressOwner, foreignAddressError } = await import('../host/clone.ts');
  if ((await findAddressOwner(paths, config)) !== 'original') return;
  throw foreignAddressError(config, 'original', 'shut that machine down, and repeat the command');
}

async function toolFor(binary: string): Promise<SnapshotTool> {
  const [{ findPrograms }, { requireSnapshotTool }] = await Promise.all([
    import('../../daemon/etcd/find.ts'),
    import('../../operator/recover/restore.ts'),
  ]);
  const [etcd] = await findPrograms([{ name: 'etcd', binary }], { path: process.env.PATH, cwd: '/' });
  return requireSnapshotTool(etcd ?? { path: binary, version: null });
}

function sourceOf(ctx: Context, { config }: RecoverDeps, options: RecoverOptions): RecoverySource {
  const { fromBackup: given, fromSurvivor, key } = options;
  if ((given === undefined) === (fromSurvivor !== true)) {
    throw new ClusterError('usage', 'specify exactly one source for the recovery', {
      wanted: '--from-survivor, or --from-backup FILE',
    });
  }
  if (given === undefined && key !== undefined) {
    throw new ClusterError('usage', '--key applies only to an encrypted backup', { wanted: '--from-backup FILE' });
  }
  if (given === undefined) return { kind: 'survivor' };
  const here = resolve(ctx.cwd, given);
  const kept = join(nodePaths(config.own).data, 'backups', given);
  const file = [here, kept, `${kept}.db`, `${kept}.db.sealed`].find((one) => existsSync(one));
  if (file === undefined)
    throw new ClusterError('not-found', `no backup ${given}`, { next: 'claudecluster backup list' });
  if (file.endsWith('.sealed') && key === undefined) {
    throw new ClusterError('usage', `${file} is sealed`, {
      wanted: '--key FILE with the private key that decrypts it',
    });
  }
  return { kind: 'snapshot', file, ...(key === undefined ? {} : { key: resolve(ctx.cwd, key) }) };
}

async function isStoreServing({ config, etcd }: RecoverDeps): Promise<boolean> {
  const { probeVoters } = await import('../compose/probe-voters.ts');
  return (await probeVoters(config, etcd)).serving.length > 0;
}

async function checkRecoveryAllowed(
  { config, etcd }: RecoverDeps,
  source: RecoverySource,
  options: RecoverOptions,
): Promise<void> {
  const [{ probeVoters }, { refuseRecovery }] = await Promise.all([
    import('../compose/probe-voters.ts'),
    import('../../cluster/members/may-recover.ts'),
  ]);
  const onTrial = existsSync(nodePaths(config.base).trial);
  const seen = await probeVoters(config, etcd);
  const { nodeId } = config;
  refuseRecovery({ ...seen, nodeId, onTrial, despiteTrial: options.despiteTrial === true, from: source.kind });
}

async function confirmRecovery(
  ctx: Context,
  { config }: RecoverDeps,
  { from, phase }: Recovery,
  options: RecoverOptions,
): Promise<boolean> {
  if (options.yes) return true;
  if (options.json || !ctx.canAsk) {
    throw new ClusterError('usage', 'cannot ask for confirmation in non-interactive mode', {
      wanted: '--yes to skip the confirmation',
    });
  }
  const what = phase === 'making' ? `recover the cluster from ${from}` : `resume the recovery from ${from}`;
  await ctx.stdout.write(
    [
      `This will ${what}, with ${config.nodeId} as its only voter.`,
      'All other voters must rejoin. Any changes that are newer than this data will be lost.',
      'Shut down or isolate the voters that you cannot reach from here: they may still be running as the old cluster.',
      '',
    ].join('\n'),
  );
  if (await ctx.ask('Continue? [y/N] ')) return true;
  await ctx.stderr.write('Nothing was changed.\n');
  return false;
}

const secretsNote = [
  'Secrets that were changed after this data was saved have their old values in the store, and their new ones on the hosts.',
  'Deployments of such a service are refused until you set them again or accept the old values:',
  '  claudecluster secrets set NAME KEY',
  '  claudecluster secrets accept NAME',
];

function recoveryInstructions({ paths }: RecoverDeps, done: Recovered): string[] {
  const { clusterId, nodeId, address, aside, newHost, others, token, recoveryKey } = done;
  const at = hostAndPort(address).host;
  const root = join(paths.operatorConfig, '..', 'root.key');
  const otherHosts = others.length === 0 ? 'other hosts' : others.join(' and ');
  return [
    `${clusterId} was recovered: ${nodeId} is its only voter. Its previous data is in ${aside}.`,
    '',
    `Within four hours, run this as root on ${otherHosts}, one at a time, and enter the token:`,
    `  claudecluster join ${at} --rejoin --token-file -`,
    `  ${token}`,
    "The command moves the host's old data aside and deletes nothing.",
    ...others.map((one) => `If ${one} is permanently lost: claudecluster nodes remove ${one} --dead`),
    '',
    ...(newHost
      ? [
          'This host was not part of the old cluster, so existing worker and user certificates are no longer valid.',
          'Create a token for the workers: claudecluster token create --role worker --uses 20 --ttl 2h',
          'Then run as root on each worker:',
          `  claudecluster join ${at} --token-file -`,
          'For each user: claudecluster operator create NAME',
        ]
      : ['Workers and client configurations keep working.']),
    'Former voters that return stop serving requests once they reach this host.',
    '',
    ...secretsNote,
    '',
    'The cluster has a new root CA. Store its recovery key and root key outside the cluster; the old keys are obsolete:',
    `  ${recoveryKey}`,
    `  ${root}`,
    '',
  ];
}
