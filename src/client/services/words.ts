/** How texts about services name releases, hosts and times. */

import { describeAccess } from '../../deploy/domains/access.ts';
import type { DataChange, DeploymentSummary, InstanceView, ServiceView } from '../../deploy/service-api.ts';
import type { Deployment } from '../../ports/deployment.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import { crashCounting } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { describePorts } from '../../services/further-ports.ts';
import { formatDuration } from '../duration.ts';
import { short } from '../render/text.ts';

/** Returns null for the empty release, which only means that nothing runs. */
export function realRelease(release: ReleaseRef | null): ReleaseRef | null {
  return release?.buildHash === emptyRelease ? null : release;
}

/** "1.8.0". The hash is added if `other` is a different release with the same version. */
export function versionText({ version, buildHash }: ReleaseRef, other?: ReleaseRef | null): string {
  if (version === '') return short(buildHash);
  return other?.version === version && other.buildHash !== buildHash ? `${version} (${short(buildHash)})` : version;
}

const verbs: Partial<Record<Deployment['action'], string>> = {
  rollback: 'roll back',
  secrets: 'change the secrets of',
};

/** The verb that fits before the name of the service. */
export const actionText = (action: Deployment['action']): string => verbs[action] ?? action;

const maxNames = 6;

/** "host1, host2 and host3". A long list ends with a count. */
export function listText(names: string[]): string {
  const shown =
    names.length > maxNames ? [...names.slice(0, maxNames - 1), `${names.length - maxNames + 1} more`] : names;
  return shown.length < 2 ? shown.join('') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`;
}

/** "3 of 3 hosts", or the name of the only one. */
export function shareOfHosts(some: string[], total: number): string {
  const [only] = some;
  return total === 1 && only !== undefined ? only : `${some.length} of ${hostsText(total)}`;
}

export const hostsText = (count: number): string => `${count} ${count === 1 ? 'host' : 'hosts'}`;

/** "4 restarts in 10 min, last: exit code 1", or '' without any. */
export function restartsText({ restarts = 0, lastCrash }: Pick<InstanceView, 'restarts' | 'lastCrash'>): string {
  if (restarts === 0) return '';
  const count = restarts === 1 ? '1 restart' : `${restarts}${restarts >= crashCounting.max ? '+' : ''} restarts`;
  return `${count} in ${crashCounting.windowMs / 60_000} min, last: ${lastCrash}`;
}

/** The releases that hosts run, as in "1.0.0 on 2 hosts and 2.0.0 on 1 host". '' if all run the committed one. */
export function mixedReleasesText({ nodes, release: committed }: ServiceView): string {
  const running = nodes.flatMap(({ release }) => realRelease(release) ?? []);
  if (committed === null || running.every(({ buildHash }) => buildHash === committed.buildHash)) return '';
  const releases = [...new Map(running.map((one) => [one.buildHash, one])).values()];
  const countOf = ({ buildHash }: ReleaseRef): number => running.filter((one) => one.buildHash === buildHash).length;
  return listText(releases.map((one) => `${versionText(one, committed)} on ${hostsText(countOf(one))}`));
}

/** The health of the hosts says nothing about a committed release that they do not run, so this names theirs. */
export function runningVersion(service: ServiceView): string {
  const release = realRelease(service.release);
  if (release === null) return service.nodes.some(({ adopted }) => adopted) ? 'adopted' : '';
  return mixedReleasesText(service) || versionText(release);
}

export const hasFailed = (change: Pick<DeploymentSummary | DataChange, 'outcome'> | null): boolean =>
  !['committed', 'done'].includes(change?.outcome ?? 'done');

/** The public names of a service, also those that redirect. */
export const domainsOf = ({ internal, urls = [], redirects = [] }: ServiceView): string[] =>
  internal ? [] : [...urls.map((url) => new URL(url).hostname), ...redirects];

/** What a running move or restore does, or ''. */
export function dataActivityText({ move, restore }: ServiceView): string {
  if (move?.isRunning) return move.phase === 'reverting' ? `staying on ${move.from}` : `moving to ${move.to}`;
  return restore?.isRunning ? 'restoring' : '';
}

/** One phrase for each of `internal`, `access`, `publicPorts`, `routes`, `uses` and `forwardedBy` that the service has. */
export function describeParts({
  internal,
  access,
  publicPorts = [],
  routes = {},
  uses = {},
  forwardedBy,
}: ServiceView): string[] {
  return [
    internal ? 'internal: this address works only on its hosts' : '',
    access ? `open only for ${describeAccess(access)}` : '',
    publicPorts.length > 0 ? `public on ${describePorts(publicPorts)}` : '',
    listText(Object.entries(routes).map(([prefix, target]) => `${prefix} goes to ${target}`)),
    listText(Object.entries(uses).map(([variable, target]) => `${variable} leads to ${target}`)),
    forwardedBy && !internal ? `forwarded by ${listText(forwardedBy)}, where it ran before` : '',
  ].filter(Boolean);
}

/** "0.8s", "38s", "2m 05s". */
export function secondsText(ms: number): string {
  if (ms < 4950) return `${Number((Math.max(100, ms) / 1000).toFixed(1))}s`;
  return ms < 59_500 ? `${Math.round(ms / 1000)}s` : formatDuration(Math.max(60_000, ms));
}
