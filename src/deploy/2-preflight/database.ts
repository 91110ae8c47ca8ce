/** The refusals and notes of `database: postgres`. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { postgresRoot, urlVariable, urlVariables } from '../../services/postgres.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { withoutMark } from '../1-gather/data-hosts.ts';
import { boundHostOf, databaseHostOf } from '../1-gather/database-host.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { currentHasDatabase } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan } from '../service-api.ts';
import { hostsLine } from './data-notes.ts';

export function refuseDatabase(input: DeployInput): Refusal[] {
  if (input.stragglers !== null) return [];
  const own = input.target.settings.database === undefined ? [] : [...refuseHosts(input), ...refuseOtherUrl(input)];
  return [...own, ...refuseHeldPort(input)];
}

function refuseHeldPort(input: DeployInput): Refusal[] {
  const { port } = input.target.settings;
  if (port === null || !isUsersDeploy(input)) return [];
  const hosts = input.members.filter((node) => matchesPlacement(input.hosts, node));
  return hosts.flatMap(({ nodeId, services = {} }) => {
    const owner = Object.keys(services).find((name) => services[name]?.databasePort === port);
    if (owner === undefined) return [];
    const seen = `the database of ${owner} uses port ${port}`;
    return refusal('port', nodeId, seen, 'a free port', 'change `port` in claudecluster.yaml');
  });
}

function refuseHosts(input: DeployInput): Refusal[] {
  const { hosts, members } = input;
  const { service, action } = input.request;
  if ((hosts.byData && hosts.names.length === 1) || (action !== 'deploy' && action !== 'rollback')) return [];
  const names = members.filter((node) => matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId);
  const home = databaseHostOf(input)?.nodeId;
  const stay = `set ${hostsLine([home ?? names[0] ?? 'NODE'])} in claudecluster.yaml`;
  const refuse = (seen: string, next: string): Refusal[] => [
    refusal('database', null, seen, 'one host, which has the database', next),
  ];
  const restore = `\`claudecluster snapshots restore ${service} --from FILE --host NODE\``;
  const recorded = boundHostOf(input);
  if (recorded !== undefined && home === undefined)
    return refuse(
      `the database of ${service} was on ${withoutMark(recorded)}, which left the cluster`,
      `remove the service and run ${restore}. To start with an empty database, ${stay}`,
    );
  if (recorded !== undefined && !names.includes(recorded))
    return refuse(
      `\`hosts\` would move ${service} away from its database on ${recorded}`,
      `${stay}. To move it, save a snapshot, remove the service, and run ${restore}`,
    );
  if (names.length < 2) return [];
  return refuse(
    `${service} has \`database: postgres\`, and would run on ${nameSome(names)}`,
    `${stay}. For several hosts, use Patroni or a managed database, and make ${urlVariable} a secret`,
  );
}

/** A rollback between two releases with the line keeps its database, so nothing may delay it. */
function refuseOtherUrl(input: DeployInput): Refusal[] {
  const { definition, secrets, facts, hosts } = input;
  const { service, action } = input.request;
  const bringsLine = isUsersDeploy(input) || (action === 'rollback' && !currentHasDatabase(definition));
  const refuse = (nodeId: string | null, source: string, next: string): Refusal[] => [
    refusal('database', nodeId, `both ${source} and \`database: postgres\` set ${urlVariable}`, 'one of them', next),
  ];
  if (secrets?.secrets.some(({ name }) => name === urlVariable)) {
    if (action === 'secrets')
      return refuse(null, 'the secret', 'deploy without `database` first, or choose another name');
    const stop = definition?.current == null || definition.stopped ? '' : `\`claudecluster stop ${service}\` and `;
    const next = `remove the line, or run ${stop}\`claudecluster secrets remove ${service} ${urlVariable}\``;
    if (bringsLine) return refuse(null, 'a secret', next);
  }
  const [nodeId = ''] = hosts.names;
  const found = facts.get(nodeId);
  if (!bringsLine || found === undefined || found.missing.includes(urlVariable)) return [];
  return refuse(nodeId, found.envFile, `remove the line, or remove ${urlVariable} from that file`);
}

/** Returns the variables of `requires` that a host lacks. Its database counts even for a release without the line. */
export function missingVariables(input: DeployInput, nodeId: string): string[] {
  const { facts, target } = input;
  const hasUrl = target.settings.database || boundHostOf(input) === nodeId;
  return facts.get(nodeId)?.missing.filter((name) => !hasUrl || !urlVariables.includes(name)) ?? [];
}

export function databaseNotes(input: DeployInput, { service, action, refusals }: DeployPlan): string[] {
  const { definition, tombstone, target, hosts, facts } = input;
  const { databaseOn } = tombstone ?? definition ?? {};
  if (refusals.length > 0) return [];
  const state = facts.get(databaseOn ?? '')?.stateDirectory ?? '$STATE_DIRECTORY';
  const where = `in ${postgresRoot(state)} on ${withoutMark(databaseOn ?? '')}`;
  const kept = `Its files stay ${where}, and all snapshots stay in their repository`;
  if (action === 'remove') return databaseOn === undefined ? [] : [`the database of ${service} stops. ${kept}`];
  if (action !== 'deploy' && action !== 'rollback') return [];
  if (target.settings.database === undefined) {
    const note = `this release has no \`database\`. The database keeps running, and provides ${urlVariable} on its host unless you set another. ${kept}`;
    return currentHasDatabase(definition) ? [note] : [];
  }
  const [nodeId] = hosts.names;
  if (databaseOn === nodeId)
    return currentHasDatabase(definition)
      ? []
      : [`${service} uses its earlier database ${where}, unless you have deleted it`];
  const earlier = databaseOn === undefined ? '' : `. Its earlier database ${where} is not copied`;
  return [`${service} gets its own PostgreSQL on ${nodeId}, and stays on that host${earlier}`];
}
