/** The manifest's fields for applications that keep state, `quorum` and `oneWay`, and what they require of the others. */
import { ClusterError } from '../../errors.ts';
import { type OneWay, oneWayMoments } from '../../ports/quorum.ts';
import type { Placement, ServiceSpec } from '../../ports/services.ts';
import { isBelow, isFloor, numbersOf } from '../../release/floor.ts';
import { membersMax } from '../../release/service-spec.ts';
import { described, type Field, inside, mapping, orEmpty, type Place, refuse, type ValueOf } from './field-types.ts';
import { command } from './manifest-values.ts';

const quorum = mapping(
  {
    status: described('Prints {"leader": true, "caughtUp": true}, and optionally "mayStop" and "lag".', command),
    stepDown: described("Hands the service's leadership to the member that its last argument names.", command),
  },
  {
    required: ['status'],
    synonyms: {
      check: 'status',
      exec: 'status',
      run: 'status',
      handOver: 'stepDown',
      transfer: 'stepDown',
      switchover: 'stepDown',
    },
    unsupported: {
      ...Object.fromEntries(['hosts', 'members'].map((field) => [field, '`hosts` at the top level names the members'])),
      size: 'a quorum is a majority of `hosts`',
    },
  },
);

const below: Field<string> = {
  schema: { type: ['string', 'number'], pattern: '^v?\\d+(\\.\\d+){0,2}$' },
  read(value, at) {
    const text = typeof value === 'string' ? value.replace(/^v/, '') : value;
    return isFloor(text) ? text : refuse(value, at, 'a version of one to three numbers, such as 3.5');
  },
};

const moment: Field<OneWay['at']> = {
  schema: { enum: oneWayMoments },
  read: (value, at) =>
    oneWayMoments.find((one) => one === value) ?? refuse(value, at, `one of ${oneWayMoments.join(', ')}`),
};

const oneWay = mapping(
  {
    below: described("Versions below this one cannot run on this release's data.", below),
    at: described('The moment from which they cannot. The deployment waits for an approval before it.', moment),
  },
  { required: ['below', 'at'], synonyms: { version: 'below', minVersion: 'below', when: 'at', after: 'at' } },
);

export const quorumFields = {
  quorum: described('The instances on `hosts` form a quorum, and deployments keep it.', orEmpty(quorum)),
  oneWay: described('Older versions cannot run after this release, so nothing rolls back to them.', orEmpty(oneWay)),
};

/** The fields of the manifest that these rules read. */
interface Fields {
  quorum?: ValueOf<typeof quorum>;
  oneWay?: ValueOf<typeof oneWay>;
  hosts?: Placement;
  atOnce?: Pick<ServiceSpec, 'atOnce' | 'atOncePercent'>;
  overlap?: boolean;
  processes?: Record<string, { hosts?: Placement }>;
  schedule?: object;
}

type Written = Record<string, unknown>;

/**
 * Records its problems in `at`.
 * @param written the manifest as typed. It also has the fields that are missing from `fields` because they are invalid
 */
export function resolveQuorum(fields: Fields, written: Written, at: Place): Pick<ServiceSpec, 'quorum'> {
  if (fields.quorum === undefined) return {};
  const { hosts, atOnce, overlap, processes: { web } = {} } = fields;
  const byName = 'with `quorum`, the names of all members, such as [host1, host2, host3]';
  if (!written.hosts) refuse(written.quorum, inside(at, 'quorum'), '`hosts` as well, with the names of all members');
  else if (hosts?.roles.length || hosts?.labels) refuse(written.hosts, inside(at, 'hosts'), byName);
  else if ((hosts?.names.length ?? 0) > membersMax)
    refuse(written.hosts, inside(at, 'hosts'), `at most ${membersMax} members`);
  if (web?.hosts !== undefined) {
    const path = [...at.path, 'processes', 'web', 'hosts'];
    at.problems.push({ path, actual: 'some of the hosts', expected: 'with `quorum`, `web` on all of `hosts`' });
  }
  if (!('run' in written || 'unit' in written || 'image' in written || web) && (fields.processes ?? fields.schedule))
    refuse(written.quorum, inside(at, 'quorum'), '`run` as well, because the process `web` is the member');
  if (atOnce !== undefined && (atOnce.atOnce > 1 || atOnce.atOncePercent !== undefined))
    refuse(written.atOnce, inside(at, 'atOnce'), '1, because the members of a `quorum` change one at a time');
  if (overlap)
    refuse(written.overlap, inside(at, 'overlap'), 'false, because a member of a `quorum` restarts in place');
  const { status, stepDown } = fields.quorum;
  return status ? { quorum: { status, ...(stepDown && { stepDown }) } } : {};
}

/** Like `resolveQuorum`. */
export function resolveOneWay({ oneWay }: Fields, written: Written, at: Place): Pick<ServiceSpec, 'oneWay'> {
  if (oneWay?.at === 'release-command' && !('releaseCommand' in written))
    refuse(oneWay.at, inside(inside(at, 'oneWay'), 'at'), 'a `releaseCommand` as well, or first-start or last-member');
  return oneWay?.below && oneWay.at ? { oneWay: { below: oneWay.below, at: oneWay.at } } : {};
}

/**
 * Throws ClusterError 'config' if `oneWay` would forbid the release itself.
 * @param version null if neither the user nor the project names one
 */
export function checkOneWayVersion(oneWay: OneWay, version: string | null): void {
  const isSemantic = version !== null && numbersOf(version) !== null;
  if (isSemantic && !isBelow(version, oneWay.below)) return;
  const least = [...oneWay.below.split('.'), '0', '0'].slice(0, 3).join('.');
  const problem = isSemantic
    ? 'the version of this release is below `oneWay.below`'
    : '`oneWay` needs a semantic version';
  throw new ClusterError('config', problem, {
    seen: version ?? 'no version',
    wanted: `${least} or higher, with three numbers`,
    next: `pass a version such as --version ${least}, or set it in package.json or as a git tag`,
  });
}
