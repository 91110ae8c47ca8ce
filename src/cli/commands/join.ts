/** `claudecluster join`: makes this host a node of a running cluster. */

import { existsSync } from 'node:fs';
import { type Context, type GlobalOptions, printResult } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { requireRoot } from '../host/preconditions.ts';
import { type Register, withGlobals } from '../register.ts';
import { readSecretInput } from '../secret-input.ts';

interface JoinOptions extends GlobalOptions {
  tokenFile: string;
  advertise?: string;
  node?: string;
  publicAddress?: string[];
  rejoin?: boolean;
}

/**
 * Start timeout, in ms. A voter begins as an etcd learner for at least one poll of the leader, which gives up after
 * five minutes without progress.
 */
const startMs = 360_000;

export const register: Register = (program) => {
  withGlobals(program.command('join'))
    .description('join this host to an existing cluster (requires root)')
    .argument('<HOST>', 'address or DNS name of a voter, with :port if it is not the default')
    .requiredOption(
      '--token-file <file>',
      'file with the join token, or - for standard input; the token sets the role (required)',
    )
    .option(
      '--advertise <address>',
      'address at which other hosts reach this host (default: the local address that routes to HOST)',
    )
    .option(
      '--public-address <address>',
      'IP address at which clients reach this host, for the DNS records of domains; may be repeated (default: none)',
      (address: string, before: string[] = []) => [...before, address],
    )
    .option('--node <name>', 'node name (default: the hostname)')
    .option(
      '--rejoin',
      "rejoin after `recover`, and move this node's old data aside (default: the host must not be a node)",
    )
    .examples('claudecluster join 10.0.0.1 --token-file -', 'claudecluster join 10.0.0.1 --rejoin --token-file -')
    .runs(join);
};

async function join(ctx: Context, host: string, options: JoinOptions): Promise<ExitCode> {
  const [
    { addressesOf, checkEtcd, checkHost, joinAddress },
    { requestJoin, waitForApproval },
    { writeNodeFiles },
    { startNode },
    { checkOwnAddress, ownAddress },
  ] = await Promise.all([
    import('../host/host-check.ts'),
    import('../host/request-join.ts'),
    import('../host/node-files.ts'),
    import('../host/wait-until-ready.ts'),
    import('../host/own-address.ts'),
  ]);
  const [{ leavePreviousGeneration, lockedOutWorker }, { undoInit }, { undoInterruptedInit }] = await Promise.all([
    import('../host/rejoin.ts'),
    import('../host/archive-node.ts'),
    import('../host/interrupted-init.ts'),
  ]);
  const [{ daemonUser, hostPaths }, { systemctl }, { lookUpUser }, { ownVersion }] = await Promise.all([
    import('../../systemd/host-paths.ts'),
    import('../../systemd/systemctl.ts'),
    import('../../root/as-owner.ts'),
    import('../../client/own-version.ts'),
  ]);
  const paths = hostPaths();
  const at = joinAddress(host);
  const publicAddresses = (await import('../host/public-address.ts')).parsePublicAddresses(options.publicAddress);
  const report = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const isNode = options.rejoin === true && existsSync(paths.nodeConfig);
  requireRoot();
  if (options.advertise !== undefined) await checkOwnAddress(options.advertise, report);
  const token = await readSecretInput(ctx, { what: 'token', flag: '--token-file', file: options.tokenFile });
  await undoInterruptedInit(ctx, { paths, systemctl, undoInit });
  const lockedOut = isNode ? null : await lockedOutWorker(paths, ctx.clock, { at, token });
  const isReadmission = lockedOut !== null;
  if (!isNode) await checkHost(paths, systemctl, isReadmission);
  const version = await ownVersion(ctx.bundle);
  if (version === null) throw new ClusterError('release-invalid', 'version.json is missing beside this program');
  const etcd = await checkEtcd().catch((thrown: unknown) => asClusterError(thrown));
  const former = isNode ? await leavePreviousGeneration(ctx, paths, { at, token }) : null;
  if (isNode) await checkHost(paths, systemctl);
  const node = options.node ?? former?.nodeId;
  const advertise = options.advertise ?? former?.advertise ?? (await ownAddress(at));
  const addresses = addressesOf(lockedOut ?? { advertise, node });
  const { nodeId } = addresses;
  const untilNextTry = waitForApproval(ctx, nodeId, `run \`claudecluster nodes remove ${nodeId}\`, then join again`);
  const files = await requestJoin({ at, token, addresses, version, isWorker: isReadmission, etcd, untilNextTry });
  await report(`${nodeId} was admitted as a ${files.role}`);
  writeNodeFiles(paths, lookUpUser(daemonUser), { ...files, publicAddresses }, isReadmission);
  // The node gets its services as soon as it runs.
  const { turnOnFirewall } = await import('../host/turn-on-firewall.ts');
  await turnOnFirewall(paths, report);
  // Restart, because a running daemon still uses the expired certificate.
  await startNode(ctx, 'restart', { config: paths.operatorConfig, nodeId, withinMs: startMs });
  const { clusterId } = files.trust;
  return printResult(
    ctx,
    options,
    { clusterId, nodeId, role: files.role, address: addresses.node },
    `${nodeId} is a healthy ${files.role} of ${clusterId}.\n`,
  );
}
