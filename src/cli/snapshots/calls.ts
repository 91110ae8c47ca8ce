/** What the verbs of `snapshots` and `services move` share: their scope, their questions, and the calls to the leader. */
import { checkServiceName } from '../../base/service-names.ts';
import { type Context, printRemark, withSession } from '../../client/context.ts';
import { createMeter, displayOnStderr } from '../../client/meter.ts';
import { commandOf, type Scope, type SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import type { RepositoryAccess } from '../../deploy/snapshots/api.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { type RepositoryKeys, repositoryContext } from '../../ports/snapshots.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { isUnknownFieldText } from '../../services/previous-texts.ts';
import { sealSecret } from '../../services/secrets/seal.ts';

export function inScope<T>(
  ctx: Context,
  service: string,
  options: SnapshotOptions,
  body: (scope: Scope) => Promise<T>,
): Promise<T> {
  checkServiceName(service);
  return withSession(ctx, options, (session) => body({ ctx, session, service, options }));
}

/** Returns the leader's advice with commands that reach the same cluster. */
export const commandsIn = (scope: Pick<Scope, 'options'>, advice: string): string =>
  advice.replace(/`claudecluster ([^`]+)`/g, (_, words: string) => `\`${commandOf(scope, words)}\``);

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
