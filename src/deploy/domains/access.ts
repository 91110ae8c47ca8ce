/** Who may visit a service while its `access` changes, and what a plan says about that. Pure. */
import { BlockList, isIPv4 } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { isWithin } from '../../base/paths.ts';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { outdatedPart } from '../../cluster/control/targets.ts';
import type { Deployment } from '../../ports/deployment.ts';
import type { Access } from '../../ports/proxy.ts';
import { describeOpenNames, publicNames } from '../../release/parts.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { mayKeepTarget, nameSome } from '../model/task-rules.ts';

function parseNetwork(network: string): { address: string; bits: number; family: 'ipv4' | 'ipv6' } {
  const [address = '', bits = isIPv4(address) ? 32 : 128] = network.split('/');
  return { address, bits: Number(bits), family: isIPv4(address) ? 'ipv4' : 'ipv6' };
}

function isSubnet(one: string, other: string): boolean {
  const [inner, outer, list] = [parseNetwork(one), parseNetwork(other), new BlockList()];
  list.addSubnet(outer.address, outer.bits, outer.family);
  return inner.family === outer.family && inner.bits >= outer.bits && list.check(inner.address, inner.family);
}

function common(isInside: (inner: string, outer: string) => boolean, one: string[] = [], two: string[] = []): string[] {
  const isIn = (list: string[], item: string): boolean => list.some((outer) => isInside(item, outer));
  return [...new Set([...one, ...two])].filter((item) => isIn(one, item) && isIn(two, item)).sort();
}

/** Admits only in the ways that both do. A visitor can send only one password, so that is the new one. */
export function strictestOf(before: Access | undefined, after: Access | undefined): Access | undefined {
  if (before === undefined || after === undefined || isDeepStrictEqual(before, after)) return before ?? after;
  const allow = common(isSubnet, before.allow, after.allow);
  const except = common(isWithin, before.except, after.except);
  return {
    ...(before.password && after.password && { password: after.password }),
    ...(allow.length > 0 && { allow }),
    ...(except.length > 0 && { except }),
  };
}

export const refuseAccess = (input: DeployInput): Refusal[] => [
  ...refuseMissingPassword(input),
  ...refuseOpenNames(input),
];

/** While a node cannot read `access: public`, a current client checks that line itself, and leaves it out. */
export const canStatePublic = ({ members }: DeployInput): boolean =>
  members.every((node) => outdatedPart(node) === undefined);

function refuseOpenNames(input: DeployInput): Refusal[] {
  const { request, target } = input;
  if (!isUsersDeploy(input) || !(request.isOlderClient || canStatePublic(input))) return [];
  const open = describeOpenNames(target.settings);
  if (open === null) return [];
  const next = request.isOlderClient
    ? `upgrade this client to ${protocol9Needs.version}; then ${open.next}`
    : open.next;
  return [refusal('domain', null, open.seen, '`access`', next)];
}

/** Without its secret, the hosts would serve nothing. */
function refuseMissingPassword(input: DeployInput): Refusal[] {
  const { request, access, secrets } = input;
  const name = access?.password;
  if (name === undefined || secrets?.secrets.some((one) => one.name === name)) return [];
  if (!isUsersDeploy(input) && !request.secrets?.remove.includes(name)) return [];
  const next = isUsersDeploy(input)
    ? `run \`claudecluster secrets set ${request.service} ${name}\`, and enter user:password`
    : `first deploy ${request.service} without that \`password\``;
  return [refusal('requires', null, `\`access\` needs the secret ${name}`, 'a secret with user:password', next)];
}

/** Fits after "only for". */
export function describeAccess({ password, allow, except }: Access): string {
  const ways = [password && `the password in ${password}`, allow && nameSome(allow, 3)].filter(Boolean);
  return `${ways.join(' or ') || 'callers'}${except ? `, except ${nameSome(except, 3)}` : ''}`;
}

export function accessNotes(input: DeployInput): string[] {
  if (!isUsersDeploy(input)) return [];
  const { access, definition, routes = {} } = input;
  const names = publicNames(input.domains);
  const notes: string[] = [];
  if (access && names.length > 0 && !isDeepStrictEqual(access, definition?.access))
    notes.push(`${nameSome(names)} will be open only for ${describeAccess(access)}`);
  const during = strictestOf(definition?.access, access);
  if (during && !during.password && !during.allow)
    notes.push('the old and the new `access` have nothing in common, so no visitor gets in during this deployment');
  const before = definition?.routes ?? {};
  for (const prefix of Object.keys({ ...before, ...routes }))
    if (before[prefix] !== routes[prefix])
      notes.push(`${prefix} will ${routes[prefix] ? `go to ${routes[prefix]}` : `no longer go to ${before[prefix]}`}`);
  return notes;
}

export function plannedAccess({ access, definition }: DeployInput): Pick<Deployment, 'publicBefore'> {
  const names = publicNames(definition?.domains);
  return access && !definition?.access && names.length > 0 ? { publicBefore: names } : {};
}

/** A client's record may be that of an update. */
type Ended = Pick<DeploymentRecord, 'outcome' | 'tasks' | 'revertBegun' | 'failure'> & {
  deployment?: Deployment | undefined;
};

/** Returns the names that have lost their new `access`, because its deployment did not succeed. */
export function publicAgain(record: Ended): string[] | undefined {
  const { outcome, tasks, deployment } = record;
  if (outcome === null || outcome === 'committed' || deployment?.publicBefore === undefined) return undefined;
  return tasks.some((task) => mayKeepTarget(record, task)) ? undefined : deployment.publicBefore;
}

export function describePublicAgain(record: Ended): string | null {
  const names = publicAgain(record);
  if (names === undefined) return null;
  return `${nameSome(names)} ${names.length === 1 ? 'is' : 'are'} public again, because the deployment that adds \`access\` did not succeed`;
}
