/**
 * Implements `claudecluster node …`: turns the arguments of each node command into its request
 * (src/agent/node/node-commands.ts) and prints the result as one JSON line.
 */
import { join } from 'node:path';
import { checkHashPrefix, isBuildHash, resolveHashPrefix } from '../base/build-hash.ts';
import { type Context, configFile, type GlobalOptions, jsonLine, withSession } from '../client/context.ts';
import { parseCount, parseDuration } from '../client/duration.ts';
import { type ExitCode, exit, exitOfError } from '../client/exit-codes.ts';
import { errorLines } from '../client/render/error.ts';
import { paintAll } from '../client/render/text.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { OpenPipe } from '../ports/transfer.ts';
import { hostPaths } from '../systemd/host-paths.ts';
import { loadNodeCommandDeps } from './compose/node-command-deps.ts';

export interface NodeCommandOptions extends GlobalOptions {
  from?: string;
  timeout?: string;
  update?: string;
  epoch?: string;
  trial?: string;
  healthTimeout?: string;
  boots?: string;
  acceptDowntime?: boolean;
  incarnation?: string;
  why?: string;
  via?: string;
  tokenFile?: string;
  clear?: boolean;
}

/** @param given the command's argument (a hash, a hash prefix, a node name or an address), or '' if it takes none */
export type NodeCommandHandler = (ctx: Context, options: NodeCommandOptions, given: string) => Promise<object>;

export async function stage(ctx: Context, options: NodeCommandOptions, given: string): Promise<object> {
  const timeoutMs = parseDuration(options.timeout ?? '10m', '--timeout');
  const [{ isInstalled, loadNodeConfig }, { admitReleases }, { stageForRoot, stageHere }, commands] = await Promise.all(
    [
      import('../config/node.ts'),
      import('../daemon/admit-releases.ts'),
      import('./compose/transfer.ts'),
      import('../agent/node/node-commands.ts'),
    ],
  );
  const config = loadNodeConfig(configFile(ctx, options, 'node'));
  const { base, own, nodeId, diskReserveBytes: reserveBytes } = config;
  const signal = ctx.interrupts();
  const admit = admitReleases(config);
  const fetch = async (hash: string, from: string) => {
    const address = await addressOf(ctx, config.file, from);
    // A node that has the release never loads gRPC.
    const openPipe: OpenPipe = async (request) =>
      (await import('./compose/rsh.ts')).openPipeTo(address, config.tls, request);
    const channel = { openPipe, timeoutMs, signal, admit };
    const { host } = isInstalled(config) ? await loadNodeCommandDeps(config.file, ctx) : { host: null };
    if (host === null) return stageHere({ base, hash, reserveBytes, ...channel });
    return stageForRoot({ base: own, store: base, hash, reserveBytes, ...channel }, host);
  };
  const from = options.from ?? '';
  const release = await resolveRemoteHash(ctx, config.file, from, given);
  return commands.stage({ nodeId, stageRelease: fetch }, { release, from });
}

export async function rehearse(ctx: Context, options: NodeCommandOptions, given: string): Promise<object> {
  const { config, deps, host, probeServiceManager } = await loadNodeCommandDeps(configFile(ctx, options, 'node'), ctx);
  const [commands, { diskFreeBytes }] = await Promise.all([
    import('../agent/node/node-commands.ts'),
    import('../release/disk-space.ts'),
  ]);
  const release = await resolveLocalHash(deps.base, given);
  const installed = host === null ? {} : { own: config.own, guardFile: join(hostPaths().package, 'host-guard.js') };
  return commands.rehearse({ ...deps, ...installed, diskFreeBytes, probeServiceManager }, { release });
}

export async function verify(ctx: Context, options: NodeCommandOptions): Promise<object> {
  const { deps, host } = await loadNodeCommandDeps(configFile(ctx, options, 'node'), ctx);
  return host?.verify() ?? (await import('../agent/node/node-commands.ts')).verifyNodeReleases(deps);
}

export async function activate(ctx: Context, options: NodeCommandOptions, given: string): Promise<object> {
  const { updateId, epoch } = updateAndEpoch(options);
  const limits = {
    ...(options.trial === undefined ? {} : { trialMs: parseDuration(options.trial, '--trial') }),
    ...(options.healthTimeout === undefined
      ? {}
      : { healthTimeoutMs: parseDuration(options.healthTimeout, '--health-timeout') }),
    ...(options.boots === undefined ? {} : { bootsMax: parseCount(options.boots, '--boots') }),
  };
  const acceptDowntime = options.acceptDowntime === true;
  const { deps, host } = await loadNodeCommandDeps(configFile(ctx, options, 'node'), ctx);
  const commands = await import('../agent/node/node-commands.ts');
  const release = await resolveLocalHash(deps.base, given);
  const request = { release, updateId, epoch, acceptDowntime, ...limits };
  return host?.activate(request) ?? commands.activate(deps, request);
}

export async function commit(ctx: Context, options: NodeCommandOptions): Promise<object> {
  const { incarnation } = options;
  const request = { ...updateAndEpoch(options), ...(incarnation === undefined ? {} : { incarnation }) };
  const { deps, host } = await loadNodeCommandDeps(configFile(ctx, options, 'node'), ctx);
  return host?.commit(request) ?? (await import('../agent/node/node-commands.ts')).commit(deps, request);
}

export async function rollback(ctx: Context, options: NodeCommandOptions): Promise<object> {
  const request = {
    ...(options.update === undefined ? {} : { updateId: options.update }),
    ...(options.epoch === undefined ? {} : { epoch: parseCount(options.epoch, '--epoch', 0) }),
    ...(options.why === undefined ? {} : { why: options.why }),
  };
  const { deps, host } = await loadNodeCommandDeps(configFile(ctx, options, 'node'), ctx);
  return host?.rollback(request) ?? (await import('../agent/node/node-commands.ts')).rollback(deps, request);
}

export async function clearHold(ctx: Context, options: NodeCommandOptions, holder: string): Promise<object> {
  const [{ loadNodeConfig }, { withStore }, { forceReleaseVoterHold }] = await Promise.all([
    import('../config/node.ts'),
    import('./compose/cluster-queries.ts'),
    import('../cluster/voter-hold.ts'),
  ]);
  const config = loadNodeConfig(configFile(ctx, options, 'node'));
  const changed = await withStore(config, ctx.clock, (store) => forceReleaseVoterHold(store, holder));
  // `verb` is machine-readable, so it keeps the released name of `clear-hold`.
  return { verb: 'release-hold', nodeId: config.nodeId, holder, changed };
}

export async function status(ctx: Context, options: NodeCommandOptions): Promise<object> {
  const { config, deps } = await loadNodeCommandDeps(configFile(ctx, options, 'node'), ctx);
  return (await import('../agent/node/node-commands.ts')).nodeStatus({ ...deps, own: config.own });
}

export async function renew(ctx: Context, options: NodeCommandOptions): Promise<object> {
  const [{ loadNodeConfig }, { requestRenewal }] = await Promise.all([
    import('../config/node.ts'),
    import('../agent/node/cluster-queries.ts'),
  ]);
  const { own, nodeId } = loadNodeConfig(configFile(ctx, options, 'node'));
  return { verb: 'renew', nodeId, until: await requestRenewal(own) };
}

export async function readvertise(ctx: Context, { via }: NodeCommandOptions, advertise: string): Promise<object> {
  const work = await import('./host/readvertise.ts');
  return work.readvertise(ctx, { paths: hostPaths(), advertise, via });
}

export async function promote(ctx: Context, { tokenFile = '-', timeout = '2m' }: NodeCommandOptions): Promise<object> {
  const timeoutMs = parseDuration(timeout, '--timeout');
  return (await import('./host/promote.ts')).promote(ctx, { paths: hostPaths(), tokenFile, timeoutMs });
}

export async function demote(ctx: Context): Promise<object> {
  return (await import('./host/demote.ts')).demote(ctx, hostPaths());
}

export async function publicAddress(addresses: string[], { clear = false }: NodeCommandOptions): Promise<object> {
  return (await import('./host/public-address.ts')).setPublicAddresses(hostPaths(), addresses, clear);
}

function updateAndEpoch(options: NodeCommandOptions): { updateId: string; epoch: number } {
  return { updateId: options.update ?? '', epoch: parseCount(options.epoch ?? '', '--epoch', 0) };
}

/** Looks up the address of a node name. Returns an address unchanged. */
export async function addressOf(ctx: Context, file: string, from: string): Promise<string> {
  if (/:\d{1,5}$/.test(from)) return from;
  return withSession(ctx, { config: file }, async (session) => {
    const { nodes } = await session.control.status();
    const node = nodes.find(({ nodeId }) => nodeId === from);
    if (node) return node.address;
    throw new ClusterError('usage', `no node is called ${from}`, {
      seen: nodes.map(({ nodeId }) => nodeId).join(', '),
      wanted: '--from with a node name or host:port',
    });
  });
}

/** Resolves a hash prefix against the releases of the source node. */
export async function resolveRemoteHash(ctx: Context, file: string, from: string, given: string): Promise<string> {
  if (isBuildHash(checkHashPrefix(given, 'HASH'))) return given;
  return withSession(ctx, { config: file }, async (session) => {
    const { nodes } = await session.control.status();
    const source = nodes.find(({ nodeId, address }) => nodeId === from || address === from)?.nodeId ?? from;
    const rows = await session.control.listReleases();
    const there = rows.filter((row) => row.onNodes.includes(source)).map((row) => row.buildHash);
    return resolveHashPrefix(given, there, `on ${source}`);
  });
}

/** Resolves a hash prefix against the releases on this host. */
export async function resolveLocalHash(base: string, given: string): Promise<string> {
  checkHashPrefix(given, 'HASH');
  const { releaseHashes } = await import('../release/store.ts');
  return resolveHashPrefix(given, await releaseHashes(base), "on this node's disk");
}

/** Runs a node command and prints its result as one JSON line. Leaders of other versions parse this format. */
export async function runAndPrintResult(
  ctx: Context,
  options: GlobalOptions,
  work: () => Promise<object>,
): Promise<ExitCode> {
  try {
    ctx.yieldToServices();
    const done: object & { error?: ClusterError } = await work();
    await jsonLine(ctx, { ok: true, ...done });
    return done.error === undefined ? exit.done : await reportFailure(ctx, options, done.error);
  } catch (thrown) {
    const error = asClusterError(thrown);
    await jsonLine(ctx, { ok: false, error });
    return reportFailure(ctx, options, error);
  }
}

async function reportFailure(ctx: Context, options: GlobalOptions, error: ClusterError): Promise<ExitCode> {
  if (!options.json) await ctx.stderr.write(paintAll(errorLines(error), false));
  return exitOfError(error.code);
}
