/** Implements `node …`: turns the options of each node command into its request (src/host/verbs.ts). */
import { join } from 'node:path';
import { type Context, configFile, type GlobalOptions } from '../front/context.ts';
import { parseCount, parseDuration } from '../front/duration.ts';
import { rshCommand } from '../front/rsh-command.ts';
import { hostPlaces } from '../host/managers/systemd/places.ts';
import { verbDeps } from './compose/node-verbs.ts';
import { addressOf, hashHere, hashOn } from './which-release.ts';

export interface VerbOptions extends GlobalOptions {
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
}

/** @param given the command's argument (a hash, a hash prefix or a node name), or '' if it takes none */
export type Verb = (ctx: Context, options: VerbOptions, given: string) => Promise<object>;

export async function stage(ctx: Context, options: VerbOptions, given: string): Promise<object> {
  const timeoutMs = parseDuration(options.timeout ?? '10m', '--timeout');
  const [{ isInstalled, loadNodeConfig }, { admitReleases }, { stageForRoot, stageHere }, verbs] = await Promise.all([
    import('../daemon/config.ts'),
    import('../daemon/admit-releases.ts'),
    import('./compose/releases.ts'),
    import('../host/verbs.ts'),
  ]);
  const config = loadNodeConfig(configFile(ctx, options, 'node'));
  const { base, own, nodeId, diskReserveBytes: reserveBytes } = config;
  const signal = ctx.interrupts();
  const admit = admitReleases(config);
  const fetch = async (hash: string, from: string) => {
    const address = await addressOf(ctx, config.file, from);
    const channel = { rshCommand: rshCommand(ctx.program, config.file, address), timeoutMs, signal, admit };
    const { host } = isInstalled(config) ? await verbDeps(config.file, ctx) : { host: null };
    if (host === null) return stageHere({ base, hash, reserveBytes, ...channel });
    return stageForRoot({ base: own, store: base, hash, reserveBytes, ...channel }, host);
  };
  const from = options.from ?? '';
  const release = await hashOn(ctx, config.file, from, given);
  return verbs.stage({ nodeId, stageRelease: fetch }, { release, from });
}

export async function rehearse(ctx: Context, options: VerbOptions, given: string): Promise<object> {
  const { config, deps, host, serviceManagerAnswers } = await verbDeps(configFile(ctx, options, 'node'), ctx);
  const [verbs, { diskFreeBytes }] = await Promise.all([import('../host/verbs.ts'), import('../release/room.ts')]);
  const release = await hashHere(deps.base, given);
  const installed = host === null ? {} : { own: config.own, guardFile: join(hostPlaces().package, 'host-guard.js') };
  return verbs.rehearse({ ...deps, ...installed, diskFreeBytes, serviceManagerAnswers }, { release });
}

export async function verify(ctx: Context, options: VerbOptions): Promise<object> {
  const { deps, host } = await verbDeps(configFile(ctx, options, 'node'), ctx);
  return host?.verify() ?? (await import('../host/verbs.ts')).lookAtReleases(deps);
}

export async function activate(ctx: Context, options: VerbOptions, given: string): Promise<object> {
  const { updateId, epoch } = order(options);
  const limits = {
    ...(options.trial === undefined ? {} : { trialMs: parseDuration(options.trial, '--trial') }),
    ...(options.healthTimeout === undefined
      ? {}
      : { healthTimeoutMs: parseDuration(options.healthTimeout, '--health-timeout') }),
    ...(options.boots === undefined ? {} : { bootsMax: parseCount(options.boots, '--boots') }),
  };
  const acceptDowntime = options.acceptDowntime === true;
  const { deps, host } = await verbDeps(configFile(ctx, options, 'node'), ctx);
  const verbs = await import('../host/verbs.ts');
  const release = await hashHere(deps.base, given);
  const request = { release, updateId, epoch, acceptDowntime, ...limits };
  return host?.activate(request) ?? verbs.activate(deps, request);
}

export async function commit(ctx: Context, options: VerbOptions): Promise<object> {
  const { incarnation } = options;
  const request = { ...order(options), ...(incarnation === undefined ? {} : { incarnation }) };
  const { deps, host } = await verbDeps(configFile(ctx, options, 'node'), ctx);
  return host?.commit(request) ?? (await import('../host/verbs.ts')).commit(deps, request);
}

export async function rollback(ctx: Context, options: VerbOptions): Promise<object> {
  const request = {
    ...(options.update === undefined ? {} : { updateId: options.update }),
    ...(options.epoch === undefined ? {} : { epoch: parseCount(options.epoch, '--epoch', 0) }),
    ...(options.why === undefined ? {} : { why: options.why }),
  };
  const { deps, host } = await verbDeps(configFile(ctx, options, 'node'), ctx);
  return host?.rollback(request) ?? (await import('../host/verbs.ts')).rollback(deps, request);
}

export async function releaseHold(ctx: Context, options: VerbOptions, holder: string): Promise<object> {
  const [{ loadNodeConfig }, { withStore }, { takeBackByHand }] = await Promise.all([
    import('../daemon/config.ts'),
    import('./compose/cluster-questions.ts'),
    import('../cluster/by-hand.ts'),
  ]);
  const config = loadNodeConfig(configFile(ctx, options, 'node'));
  const changed = await withStore(config, ctx.clock, (store) => takeBackByHand(store, holder));
  // `verb` is machine-readable, so it keeps the released name of `clear-hold`.
  return { verb: 'release-hold', nodeId: config.nodeId, holder, changed };
}

export async function status(ctx: Context, options: VerbOptions): Promise<object> {
  const { config, deps } = await verbDeps(configFile(ctx, options, 'node'), ctx);
  return (await import('../host/verbs.ts')).nodeStatus({ ...deps, own: config.own });
}

export async function renew(ctx: Context, options: VerbOptions): Promise<object> {
  const [{ loadNodeConfig }, { askRenewal }] = await Promise.all([
    import('../daemon/config.ts'),
    import('../host/own-questions.ts'),
  ]);
  const { own, nodeId } = loadNodeConfig(configFile(ctx, options, 'node'));
  return { verb: 'renew', nodeId, until: await askRenewal(own) };
}

export async function readvertise(ctx: Context, { via }: VerbOptions, advertise: string): Promise<object> {
  const work = await import('./host/readvertise.ts');
  return work.readvertise(ctx, { places: hostPlaces(), advertise, via });
}

function order(options: VerbOptions): { updateId: string; epoch: number } {
  return { updateId: options.update ?? '', epoch: parseCount(options.epoch ?? '', '--epoch', 0) };
}
