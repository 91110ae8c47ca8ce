/**
 * The names of a cluster's services and nodes, kept in the user's cache. A process in the background asks the cluster.
 * It has no terminal, so ssh cannot prompt, and a slow login or name server never blocks the shell.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { nodeIdPattern } from '../../base/address.ts';
import { orElse, writeJsonAtomic } from '../../base/files.ts';
import { inlineConfig, readInlineConfig } from '../../base/inline-config.ts';
import { isServiceName } from '../../base/service-names.ts';
import { userCache } from '../../base/user-cache.ts';
import { within } from '../../base/within.ts';
import { type Context, configFile, withSession } from '../../client/context.ts';
import { asClusterError } from '../../errors.ts';
import type { NameKind } from './name-position.ts';

export type Names = Record<NameKind, string[]>;

interface Entry extends Names {
  /** Nothing asks the cluster before this time of the wall clock. */
  pausedUntilMs: number;
}

/** The shell waits this long for new names. Later ones serve the next Tab. */
const waitMs = 1_000;
const attemptMs = 20_000;
/** ufw's limit allows 5 connections in this time, and the user's commands need the others. */
const pauseMs = 30_000;
/** No pause is longer, so a clock that was set back does not freeze the names. */
const longestPauseMs = 600_000;

const wallMs = ({ clock }: Context): number => Date.parse(clock.wallIso());

/** Throws if the configuration is unreadable, or the environment has no cache. */
function entryFileOf({ env }: Context, config: string): string {
  const dir = userCache(env);
  if (dir === null) throw new Error('no directory for caches');
  const content = config === inlineConfig ? readInlineConfig(env) : readFileSync(config);
  return join(dir, 'names', createHash('sha256').update(config).update(content).digest('hex').slice(0, 32));
}

/** The shell puts the names on the user's command line, so only well-formed ones pass. */
function readEntry(file: string): Entry {
  const read = (): Entry => {
    const { services, nodes, pausedUntilMs } = JSON.parse(readFileSync(file, 'utf8')) as Entry;
    return {
      services: services.filter(isServiceName),
      nodes: nodes.filter((name) => nodeIdPattern.test(name)),
      pausedUntilMs,
    };
  };
  return orElse(read, { services: [], nodes: [], pausedUntilMs: 0 });
}

/**
 * Returns the latest known names within `waitMs`. Throws without a writable cache, because then nothing could space out
 * the logins.
 * @param refresh resolves when `refreshNames` has ended for that configuration
 */
export async function readNames(ctx: Context, given: string, refresh = refreshInBackground): Promise<Names> {
  const config = given === inlineConfig ? given : resolve(ctx.cwd, given);
  const file = entryFileOf(ctx, config);
  const entry = readEntry(file);
  const leftMs = entry.pausedUntilMs - wallMs(ctx);
  if (leftMs > 0 && leftMs <= longestPauseMs) return entry;
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  writeJsonAtomic(file, { ...entry, pausedUntilMs: wallMs(ctx) + pauseMs });
  await within(ctx.clock, waitMs, refresh(ctx, config));
  return readEntry(file);
}

function refreshInBackground(ctx: Context, config: string): Promise<unknown> {
  const [node = '', ...words] = ctx.program;
  // The ssh of a jump host does not inherit BatchMode, and would open a window for the password.
  const env = {
    ...ctx.env,
    SSH_ASKPASS_REQUIRE: 'never',
    ...(config !== inlineConfig && { CLAUDECLUSTER_CONFIG: config }),
  };
  const child = spawn(node, [...words, 'complete', 'refresh'], {
    env,
    detached: true,
    stdio: 'ignore',
    windowsHide: true,
  });
  return new Promise((done) => child.once('exit', done).once('error', done));
}

/** Asks the cluster of CLAUDECLUSTER_CONFIG. After a failure, the earlier names stay. */
export async function refreshNames(ctx: Context): Promise<void> {
  const file = entryFileOf(ctx, configFile(ctx, {}));
  const ask = withSession(ctx, {}, async (session) => {
    // One call after the other, so that a refused login is not repeated.
    const { nodes } = await session.endpoints();
    const services = await session.services.list();
    return { services: services.map(({ name }) => name), nodes: nodes.map(({ nodeId }) => nodeId) };
  });
  try {
    const names = await within(ctx.clock, attemptMs, ask);
    writeJsonAtomic(file, { ...readEntry(file), ...names, pausedUntilMs: wallMs(ctx) + pauseMs });
  } catch (thrown) {
    const { isRefusedLogin } = await import('../../client/ssh-routes.ts');
    // fail2ban counts refused logins for 10 minutes, and the user does not see these.
    if (isRefusedLogin(JSON.stringify(asClusterError(thrown))))
      writeJsonAtomic(file, { ...readEntry(file), pausedUntilMs: wallMs(ctx) + longestPauseMs });
  }
}
