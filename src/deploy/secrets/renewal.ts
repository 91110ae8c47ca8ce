/**
 * Renews the login of an image's registry without a trial. Only builds need it, so the new revision waits beside the
 * committed one, which the hosts keep. The next change of another secret starts from it. Pure.
 */

import type { DeployInput } from '../1-gather/input.ts';
import { type Definition, findRelease } from '../model/definition.ts';

/** The revision with the newest values. A renewal counts only as long as the revision that it has changed is committed. */
export function newestRevision(definition: Pick<Definition, 'secrets' | 'renewal'> | null): string {
  const committed = definition?.secrets?.revision ?? '';
  return definition?.renewal?.of === committed ? definition.renewal.revision : committed;
}

/** The latest release may have failed, and its block must hold too. */
function loginsOf(definition: Definition): string[] {
  const releases = [findRelease(definition, definition.current), definition.releases[0]];
  const passwords = [definition, ...releases.map((one) => one?.settings)].map((one) => one?.access?.password);
  return releases.flatMap((one) => one?.settings.imageLogin ?? []).filter((name) => !passwords.includes(name));
}

/** Whether a request only sets a login. */
export function isRenewal({ request, definition, newerSecrets }: DeployInput): boolean {
  const { set = [], remove = [] } = request.secrets ?? {};
  // After a recovery, only a trial can replace the secrets that the hosts have.
  if (!definition?.secrets?.revision || set.length === 0 || remove.length > 0 || newerSecrets?.size) return false;
  const logins = loginsOf(definition);
  return set.every(({ name }) => logins.includes(name));
}
