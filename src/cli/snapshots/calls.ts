/** What the verbs of `snapshots` and `services move` share: requests to the leader about one service, and waiting for their work. */
import { checkServiceName } from '../../base/service-names.ts';
import { shellWord } from '../../base/shell.ts';
import { type Context, type GlobalOptions, printRemark, withSession } from '../../client/context.ts';
import { createMeter, displayOnStderr } from '../../client/meter.ts';
import type { Session } from '../../client/session.ts';
import type { RepositoryAccess, SnapshotAction, SnapshotCalls, SnapshotRequest } from '../../deploy/snapshots/api.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import { type RepositoryKeys, repositoryContext, type TaskProgress } from '../../ports/snapshots.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { isUnknownFieldText } from '../../services/previous-texts.ts';
import { sealSecret } from '../../services/secrets/seal.ts';

export interface SnapshotOptions extends GlobalOptions {
  yes?: boolean;
  host?: string;
  /** A restore file. */
  from?: string;
}

/** One command about one service. */
export interface Scope {
  ctx: Context;
  session: Session;
  service: string;
  options: SnapshotOptions;
}

const pollMs = 250;
/** A change of the leader, or the reboot of a small server, takes less. */
const outageMs = 120_000;

export function inScope<T>(
  ctx: Context,
  service: string,
  options: SnapshotOptions,
  body: (scope: Scope) => Promise<T>,
): Promise<T> {
  checkServiceName(service);
  return withSession(ctx, options, (session) => body({ ctx, session, service, options }));
}

/** A command line to suggest. It reaches the same cluster: after a lost server, another one is usually selected. */
export function commandOf({ options: { cluster, config } }: Pick<Scope, 'options'>, words: string): string {
  const flag = config ? ` --config ${shellWord(config)}` : cluster ? ` --cluster ${cluster}` : '';
  // The words after -- belong to the command that `run` starts.
  return `claudecluster ${words.replace(/ -- |$/, (rest) => flag + rest)}`;
}

/** Returns the leader's advice with commands that reach the same cluster. */
export const commandsIn = (scope: Pick<Scope, 'options'>, advice: string): string =>
  advice.replace(/`claudecluster ([^`]+)`/g, (_, words: string) => `\`${commandOf(scope, words)}\``);

export function call<Action extends SnapshotAction>(
  { ctx, session, service }: Scope,
  action: Action,
  request: SnapshotCalls[Action]['request'],
): Promise<SnapshotCalls[Action]['result']> {
  return session.services.snapshots<Action>({ ...request, action, service, by: ctx.user } as SnapshotRequest<Action> & {
    action: Action;
  });
}

/** A leader of 0.9.0 refuses a `field` of a request only in the text of a usage error. */
export const explainOlderLeader =
  (field: string, flag: string) =>
  (thrown: unknown): never => {
    const { code, detail } = asClusterError(thrown);
    if (code !== 'usage' || !isUnknownFieldText(detail.seen, field)) throw thrown;
    throw new ClusterError('refused', `claudecluster on the leader is too old for ${flag}`, {
      wanted: `${protocol9Needs.version} or newer`,
      next: 'run `claudecluster setup`',
    });
  };

/** Shows `verb` while a slow request runs. */
export const showing = <T>({ ctx }: Scope, verb: string, work: Promise<T>): Promise<T> =>
  createMeter(ctx.clock, displayOnStderr(ctx)).during({ verb }, () => work);

/** Encrypts the keys for the service's hosts, so that no daemon sees them. The repository is that of `owner`. */
export async function sealKeys(
  { session, service, options: { host } }: Scope,
  keys: RepositoryKeys,
  owner: string = service,
): Promise<RepositoryAccess> {
  const hosts = host === undefined ? undefined : { names: [host], roles: [] };
  const publicKeys = (await session.services.recipients(service, hosts)).map(({ publicKey }) => publicKey);
  return {
    repository: keys.repository,
    keys: sealSecret(repositoryContext(owner), 'keys', JSON.stringify(keys), publicKeys),
  };
}

/**
 * Sends a request again whose answer was lost. Its id keeps the leader from starting twice.
 * @param check the command that shows whether it has started
 */
export async function start<T>(
  scope: Scope,
  send: () => Promise<T>,
  check = `snapshots status ${scope.service}`,
): Promise<T> {
  const { clock } = scope.ctx;
  for (const untilMs = clock.nowMs() + outageMs; ; await clock.sleep(4 * pollMs)) {
    try {
      return await send();
    } catch (thrown) {
      const { code, message, detail } = asClusterError(thrown);
      if (!isTransient(code)) throw thrown;
      const next = `it may have started; check with: ${commandOf(scope, check)}`;
      if (clock.nowMs() >= untilMs) throw new ClusterError(code, message, { ...detail, next }, thrown);
    }
  }
}

interface Work<T> {
  verb: string;
  first: T;
  read(): Promise<T>;
  /** Returns null once the work has ended. */
  progressOf(state: T): TaskProgress | null;
  signal: AbortSignal;
}

/** Shows the work until it ends. After an interrupt or a long outage, it returns the state that it saw last. */
export function follow<T>({ ctx }: Scope, { verb, first, read, progressOf, signal }: Work<T>): Promise<T> {
  const { clock } = ctx;
  let [state, seenMs, isLost] = [first, clock.nowMs(), false];
  const poll = async () => {
    const { step = '', bytes = 0, totalBytes: bytesTotal = 0 } = progressOf(state) ?? {};
    const subject = isLost ? '(reconnecting)' : step && `(${step})`;
    return { subject, progress: { files: 0, filesTotal: 0, bytes, bytesTotal } };
  };
  return createMeter(clock, displayOnStderr(ctx)).during({ verb, poll }, async () => {
    while (progressOf(state) !== null && !signal.aborted) {
      await clock.sleep(pollMs, signal);
      try {
        [state, seenMs, isLost] = [await read(), clock.nowMs(), false];
      } catch (thrown) {
        if (!isTransient(asClusterError(thrown).code)) throw thrown;
        if (clock.nowMs() - seenMs >= outageMs) break;
        isLost = true;
      }
    }
    return state;
  });
}

export const mayAsk = ({ ctx, options }: Pick<Scope, 'ctx' | 'options'>): boolean => ctx.canAsk && !options.json;

/** Throws ClusterError 'usage' if it can neither ask nor go by `--yes`. */
export async function confirm(scope: Pick<Scope, 'ctx' | 'options'>, question: string): Promise<boolean> {
  if (scope.options.yes) return true;
  if (!mayAsk(scope))
    throw new ClusterError('usage', 'cannot ask for confirmation', { seen: question, next: 'pass --yes to confirm' });
  const isConfirmed = await scope.ctx.ask(`${question} [y/N] `);
  if (!isConfirmed) await printRemark(scope.ctx, 'Nothing was changed.');
  return isConfirmed;
}
