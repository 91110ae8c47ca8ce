/** The commands that need the host's private key. No result or error contains a value. */

import { ClusterError } from '../../../errors.ts';
import type { SealedSecrets } from '../../../ports/services.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import type { SecretCommands } from '../../../services/messages.ts';
import { isPublicKey, isSealedSecrets } from '../../../services/secrets/format.ts';
import { ensureHostKey } from '../../../services/secrets/host-key.ts';
import { openKnown, readRevision, writeRevision } from '../../../services/secrets/revisions.ts';
import { wrapKey } from '../../../services/secrets/seal.ts';
import { openRepositoryKeys } from '../../../services/snapshots/open-keys.ts';
import { readUnstarted } from '../data/unstarted.ts';
import { readRevisions } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { versionsInSlots } from '../slots/slots.ts';
import { unfinishedJob } from './jobs.ts';
import { asRequestError } from './requests.ts';
import { unfinishedRuns } from './runs.ts';

type Deps = Pick<ServiceGuardDeps, 'base' | 'runDir' | 'bootId' | 'service' | 'disk' | 'keyFile'>;
type Handlers = {
  [C in keyof SecretCommands]: (deps: Deps, request: SecretCommands[C]['request']) => SecretCommands[C]['result'];
};

const handlers: Handlers = {
  hostKey: ({ keyFile }) => ({ publicKey: ensureHostKey(keyFile).publicKey }),
  storeSecrets: (deps, { sealed }) => ({ missing: store(deps, requireSealed(sealed)) }),
  shareSnapshotKeys: (deps, { keys, publicKey }) => ({
    key: wrapKey(openRepositoryKeys(deps, keys).dataKey, publicKey),
  }),
  shareSecrets(deps, { sealed, publicKey }) {
    if (!isPublicKey(publicKey)) throw new ClusterError('usage', 'invalid host key');
    const known = openKnown(deps, requireSealed(sealed).secrets);
    return { keys: Object.fromEntries(known.map(({ secret, dataKey }) => [secret.name, wrapKey(dataKey, publicKey)])) };
  },
};

/** Runs in the service's request queue. The request is untrusted. Throws ClusterError 'usage', 'refused' or 'disk'. */
export function applySecretCommand<C extends keyof SecretCommands>(
  deps: Deps,
  command: C,
  request: SecretCommands[C]['request'],
): SecretCommands[C]['result'] {
  try {
    return handlers[command](deps, request);
  } catch (thrown) {
    throw asRequestError(thrown, `cannot store the secrets of ${deps.service}`);
  }
}

function requireSealed(sealed: unknown): SealedSecrets {
  if (isSealedSecrets(sealed)) return sealed;
  throw new ClusterError('usage', 'the encrypted secrets are invalid or too large');
}

/** Returns the names that this host has no key for. */
function store(deps: Deps, { revision, secrets }: SealedSecrets): string[] {
  const { base, disk } = deps;
  const stored = readRevision(base, revision);
  // An intact revision never changes, because it may be the rollback target.
  const isIntact = (): boolean =>
    JSON.stringify(openKnown(deps, stored ?? []).map(({ secret }) => secret)) === JSON.stringify(stored);
  if (stored !== null && isIntact()) return [];
  const own = openKnown(deps, secrets).map(({ secret }) => secret);
  const missing = secrets.map(({ name }) => name).filter((name) => !own.some((secret) => secret.name === name));
  if (missing.length > 0) return missing;
  createServiceBase(base, disk);
  const { installed, committed } = readRevisions(base);
  const inUse = [unfinishedJob(deps), ...unfinishedRuns(deps), ...versionsInSlots(deps), readUnstarted(base)].flatMap(
    (one) => one?.secrets ?? [],
  );
  writeRevision(base, { revision, secrets: own }, [installed, committed, ...inUse], disk);
  return [];
}
