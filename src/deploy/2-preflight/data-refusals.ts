/** Refuses a user's deployment that would split a service's data over hosts, or separate the service from it. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { imageState, withoutImageRoot } from '../../ports/images.ts';
import { visible } from '../../project/manifest/field-types.ts';
import { enginesOf } from '../../services/databases.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import { dataHostsOf, stillMembers } from '../1-gather/data-hosts.ts';
import { boundHostOf, databaseHostOf } from '../1-gather/database-host.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { findLeftData, type LeftOnHost } from '../1-gather/left-data.ts';
import { findRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import { oldCopyAdvice } from '../snapshots/move/state.ts';
import { restoredHostOf } from '../snapshots/restore/state.ts';
import { hostsLine, lostText, moveAdvice } from './data-notes.ts';
import { leftOverlayData } from './overlay-data.ts';
import { leftDatabases } from './writable.ts';

/** A way in which a deployment separates a service from its files. */
interface Loss {
  seen: string;
  /** How to avoid it. */
  next: string;
}

export function refuseData(input: DeployInput): Refusal[] {
  // The directories of an adopted service belong to its hosts.
  if (!isUsersDeploy(input) || input.definition?.adopted !== undefined) return [];
  const { service, options, isOlderClient } = input.request;
  const upgrade = isOlderClient ? 'upgrade this client and ' : '';
  const accept = `To deploy without those files, ${upgrade}run ${deployCommand(service, '--accept-empty-data')}`;
  const losses = options?.acceptEmptyData ? [] : findLosses(input);
  return [
    ...refuseSplit(input),
    ...losses.map(({ seen, next }) =>
      refusal('data', null, seen, 'that the service keeps its files', `${next}. ${accept}`),
    ),
  ];
}

/** Says what `--accept-empty-data` gives up. */
export const acceptedLossNotes = (input: DeployInput): string[] =>
  isUsersDeploy(input) && input.request.options?.acceptEmptyData ? findLosses(input).map(({ seen }) => seen) : [];

function findLosses(input: DeployInput): Loss[] {
  const left = findLeftData(input);
  const departing = (departure: LeftOnHost['departure']): LeftOnHost[] =>
    left.filter((one) => one.departure === departure);
  return [
    ...lostHosts(input),
    ...leftDatabases(input),
    ...leftOverlayData(input),
    ...leftHosts(input, departing('service')),
    ...leftByWeb(input, departing('web')),
    ...leftDirectories(
      input,
      departing('paths').filter(({ paths }) => paths.length > 0),
    ),
    ...leftByFormerUser(input),
    ...leftHome(
      input,
      left.filter(({ home }) => home !== undefined),
    ),
  ];
}

const idsOf = (hosts: { nodeId: string }[]): string[] => hosts.map(({ nodeId }) => nodeId);

/** Names the hosts, and says if one of them could not search its directories. */
function filesOn(hosts: LeftOnHost[]): string {
  const unchecked = hosts.filter((host) => host.unchecked);
  const doubt = unchecked.length > 0 ? ` (${nameSome(idsOf(unchecked))} could not check whether there are any)` : '';
  return `on ${nameSome(idsOf(hosts))}${doubt}`;
}

/** The hosts with the data or the database have left the cluster. A restore brings the data to another one. */
function lostHosts(input: DeployInput): Loss[] {
  const { request, definition, tombstone, target, members } = input;
  if (restoredHostOf(definition) !== undefined) return [];
  const recorded = target.settings.hasData ? dataHostsOf(tombstone ?? definition, members) : [];
  const bound = enginesOf(target.settings).length > 0 && !databaseHostOf(input) ? boundHostOf(input) : undefined;
  const lost = bound !== undefined ? [bound] : stillMembers(recorded, members).length === 0 ? recorded : [];
  if (lost.length === 0) return [];
  const restore = `\`claudecluster snapshots restore ${request.service} --from FILE --host NODE\``;
  const next = `to start from a snapshot, remove the service and run ${restore}${oldCopyAdvice(definition)}`;
  return [{ seen: `${lostText(request.service, lost)}, so it starts empty`, next }];
}

function leftHosts(
  { request: { service }, definition, tombstone, hosts, members }: DeployInput,
  left: LeftOnHost[],
): Loss[] {
  if (left.length === 0) return [];
  const holders = stillMembers(dataHostsOf(tombstone ?? definition, members), members);
  const [to, second] = idsOf(members.filter((node) => matchesPlacement(hosts, node)));
  const move = definition === null ? '' : moveAdvice(service, holders, second === undefined ? to : undefined);
  const seen = `\`hosts\` takes ${service} away from its data ${filesOn(left)}`;
  return [{ seen, next: `set ${hostsLine(holders)} in claudecluster.yaml${move}` }];
}

function leftByWeb({ request }: DeployInput, left: LeftOnHost[]): Loss[] {
  if (left.length === 0) return [];
  const seen = `\`processes.web.hosts\` takes the web process of ${request.service} away from its data ${filesOn(left)}`;
  return [{ seen, next: `let it match ${nameSome(idsOf(left))} in claudecluster.yaml` }];
}

function leftDirectories({ request }: DeployInput, left: LeftOnHost[]): Loss[] {
  if (left.length === 0) return [];
  const names = [...new Set(left.flatMap(({ paths }) => paths))]
    .map((path) => visible(withoutImageRoot(path), 200))
    .join(', ');
  const seen = `${request.service} no longer sees its files in ${names} ${filesOn(left)}`;
  return [
    { seen, next: `keep ${names} under \`data\` in claudecluster.yaml, or rename it as docs/guides/data.md shows` },
  ];
}

function leftHome({ request }: DeployInput, left: LeftOnHost[]): Loss[] {
  const home = left[0]?.home;
  if (home === undefined) return [];
  const name = visible(home.replace(imageState, '$STATE_DIRECTORY'), 200);
  const value = name.includes('$') ? `{expand: ${name}}` : name;
  const list = `\`claudecluster run ${request.service} -- sh -c 'ls -A ~'\` lists the files`;
  const seen = `HOME changes, so ${request.service} no longer finds its files in ${name} ${filesOn(left)}`;
  return [{ seen, next: `set \`HOME: ${value}\` under \`env\` in claudecluster.yaml; ${list}` }];
}

/** After a removal the service is new, and no host has a release that tells where its HOME was. */
function leftByFormerUser({ request, tombstone, target }: DeployInput): Loss[] {
  const before = tombstone?.keepData && findRelease(tombstone, tombstone.previous)?.settings.image;
  const { defaults, user } = target.settings.image ?? {};
  const wasSubstitute = before?.user?.isSubstitute === true && !before.user.ignoresChanges;
  if (!wasSubstitute || !defaults?.includes('user') || !user?.ignoresChanges) return [];
  const seen = `${request.service} ran as ${before.user?.name} before its removal, and as ${user.name} it may not find the files in that user's HOME`;
  return [
    {
      seen,
      next: `write \`defaults: false\` under \`image\` to run as before, or \`user: ${user.name}\` to change the user`,
    },
  ];
}

/** A service that has data on several hosts already keeps them. A database has its own refusal. */
function refuseSplit({ request, definition, tombstone, target, hosts, members }: DeployInput): Refusal[] {
  const isChosen = !hosts.byData && !matchesAll(hosts);
  if (isChosen || !target.settings.hasData || enginesOf(target.settings).length > 0) return [];
  const names = members.filter((node) => matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId);
  if (names.length < 2 || stillMembers(dataHostsOf(tombstone ?? definition, members), members).length > 0) return [];
  const seen = `${request.service} has \`data\`, and each of ${nameSome(names)} would get its own`;
  const next = `set ${hostsLine(names.slice(0, 1))} in claudecluster.yaml. For separate data on each host, set ${hostsLine(names)}`;
  return [refusal('data', null, seen, 'one host, or `hosts`', next)];
}
