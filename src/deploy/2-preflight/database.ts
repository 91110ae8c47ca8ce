/** The refusals and notes of `database: postgres` and `redis: true`. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { type Engine, engines, enginesOf, lineOf, providedVariablesOf, rootOf } from '../../services/databases.ts';
import { fixedPortsOf, matchesPlacement } from '../../services/spec.ts';
import { withoutMark } from '../1-gather/data-hosts.ts';
import { boundHostOf, databaseHostOf } from '../1-gather/database-host.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { databaseFilesOf } from '../model/database-files.ts';
import { currentEngines, recordedEngines } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan } from '../service-api.ts';
import { moveCommand, oldCopyAdvice } from '../snapshots/move/state.ts';
import { hostsLine } from './data-notes.ts';
import { fieldOfPort } from './ports.ts';

export function refuseDatabase(input: DeployInput): Refusal[] {
  if (input.stragglers !== null) return [];
  const wanted = enginesOf(input.target.settings);
  return [
    ...(wanted[0] ? refuseHosts(input, wanted[0]) : []),
    ...wanted.flatMap((engine) => refuseOtherUrl(input, engine)),
    ...refuseHeldPort(input),
  ];
}

function refuseHeldPort(input: DeployInput): Refusal[] {
  if (!isUsersDeploy(input)) return [];
  const { settings } = input.target;
  const hosts = input.members.filter((node) => matchesPlacement(input.hosts, node));
  return hosts.flatMap(({ nodeId, services = {} }) =>
    engines.flatMap(({ field, noun }) =>
      fixedPortsOf(settings).flatMap((port) => {
        const owner = Object.keys(services).find((name) => services[name]?.[`${field}Port`] === port);
        if (owner === undefined) return [];
        const seen = `the ${noun} of ${owner} uses port ${port}`;
        return refusal(
          'port',
          nodeId,
          seen,
          'a free port',
          `change ${fieldOfPort(settings, port)} in claudecluster.yaml`,
        );
      }),
    ),
  );
}

function refuseHosts(input: DeployInput, engine: Engine): Refusal[] {
  const { noun } = recordedEngines(input.definition)[0] ?? engine;
  const { hosts, members } = input;
  const { service, action } = input.request;
  if ((hosts.byData && hosts.names.length === 1) || (action !== 'deploy' && action !== 'rollback')) return [];
  const names = members.filter((node) => matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId);
  const home = databaseHostOf(input)?.nodeId;
  const stay = `set ${hostsLine([home ?? names[0] ?? 'NODE'])} in claudecluster.yaml`;
  const refuse = (seen: string, next: string): Refusal[] => [
    refusal('database', null, seen, `one host, which has the ${noun}`, next),
  ];
  const restore = `\`claudecluster snapshots restore ${service} --from FILE --host NODE\``;
  const recorded = boundHostOf(input);
  if (recorded !== undefined && home === undefined)
    return refuse(
      `the ${noun} of ${service} was on ${withoutMark(recorded)}, which left the cluster`,
      `remove the service and run ${restore}. To start with an empty ${noun}, ${stay} and pass --accept-empty-data${oldCopyAdvice(input.definition)}`,
    );
  if (recorded !== undefined && !names.includes(recorded))
    return refuse(
      `\`hosts\` would move ${service} away from its ${noun} on ${recorded}`,
      `${stay}. To move it with its data, run ${moveCommand(service, `--to ${names[0] ?? 'NODE'}`)}`,
    );
  if (names.length < 2) return [];
  return refuse(
    `${service} has ${lineOf(engine)}, and would run on ${nameSome(names)}`,
    `${stay}. For several hosts, use ${engine.forSeveralHosts}, and make ${engine.urlVariable} a secret`,
  );
}

/** A rollback between two releases with the line keeps its database, so nothing may delay it. */
function refuseOtherUrl(input: DeployInput, engine: Engine): Refusal[] {
  const { field, urlVariable } = engine;
  const { definition, secrets, facts, hosts } = input;
  const { service, action } = input.request;
  const bringsLine = isUsersDeploy(input) || (action === 'rollback' && !currentEngines(definition).includes(engine));
  const refuse = (nodeId: string | null, source: string, next: string): Refusal[] => [
    refusal('database', nodeId, `both ${source} and ${lineOf(engine)} set ${urlVariable}`, 'one of them', next),
  ];
  if (secrets?.secrets.some(({ name }) => name === urlVariable)) {
    if (action === 'secrets')
      return refuse(null, 'the secret', `deploy without \`${field}\` first, or choose another name`);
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
  const kept = boundHostOf(input) === nodeId ? recordedEngines(input.definition) : [];
  const provided = providedVariablesOf([...enginesOf(target.settings), ...kept]);
  return facts.get(nodeId)?.missing.filter((name) => !provided.includes(name)) ?? [];
}

export function databaseNotes(input: DeployInput, plan: DeployPlan): string[] {
  if (plan.refusals.length > 0) return [];
  const notes = engines.flatMap((engine) => notesOf(engine, input, plan));
  if (plan.action !== 'remove' || input.definition === null || databaseFilesOf(input.definition).length === 0)
    return notes;
  const command = `\`claudecluster snapshots discard ${plan.service}\``;
  return [...notes, `after the removal, ${command} lists its databases, and deletes the one whose ID you add`];
}

function notesOf(engine: Engine, input: DeployInput, { service, action }: DeployPlan): string[] {
  const { field, noun, product, urlVariable } = engine;
  const { definition, tombstone, target, hosts, facts } = input;
  const home = tombstone ?? definition;
  const databaseOn = recordedEngines(home).includes(engine) ? home?.databaseOn : undefined;
  const isCurrent = currentEngines(definition).includes(engine);
  const state = facts.get(databaseOn ?? '')?.stateDirectory ?? '$STATE_DIRECTORY';
  const where = `in ${rootOf(engine, state)} on ${withoutMark(databaseOn ?? '')}`;
  const kept = `Its files stay ${where}, and all snapshots stay in their repository`;
  if (action === 'remove') return databaseOn === undefined ? [] : [`the ${noun} of ${service} stops. ${kept}`];
  if (action !== 'deploy' && action !== 'rollback') return [];
  if (target.settings[field] === undefined) {
    const note = `this release has no \`${field}\`. The ${noun} keeps running, and provides ${urlVariable} on its host unless you set another. ${kept}`;
    return isCurrent ? [note] : [];
  }
  const [nodeId] = hosts.names;
  if (databaseOn === nodeId)
    return isCurrent ? [] : [`${service} uses its earlier ${noun} ${where}, unless you have deleted it`];
  const earlier = databaseOn === undefined ? '' : `. Its earlier ${noun} ${where} is not copied`;
  const stays = input.members.length > 1 ? ', and stays on that host' : '';
  return [`${service} gets its own ${product} on ${nodeId}${stays}${earlier}`];
}
