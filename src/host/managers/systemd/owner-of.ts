/** Who the daemon runs as, as the host's user database says. */
import { execFileSync } from 'node:child_process';
import { ClusterError } from '../../../errors.ts';
import type { Owner } from './as-owner.ts';

/** Looks up a user in the host's user database. Throws ClusterError 'operator-needed' if there is no such user. */
export function ownerNamed(user: string): Owner {
  try {
    const row = execFileSync('getent', ['passwd', user], { encoding: 'utf8', timeout: 5_000 });
    const [, , uid, gid] = row.split(':');
    return { uid: Number(uid), gid: Number(gid) };
  } catch (cause) {
    const next = 'systemd-sysusers claudecluster.conf';
    throw new ClusterError('operator-needed', `there is no user ${user} on this host`, { next }, cause);
  }
}
