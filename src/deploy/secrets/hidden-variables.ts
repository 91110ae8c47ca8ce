/** Secrets and environment files win over the manifest's `env`. This finds the new values that would have no effect. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { namesText } from '../../project/manifest/field-types.ts';
import { envNamesOf, type ManifestVariable, manifestVariables } from '../../services/manifest-variables.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { type DeploymentsDeps, isOnline, readNodes, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';

const timeoutMs = 8_000;
const maxAsked = 2;

/** The store has no values of `env`, so a host reads them from the release. Returns null if none does. */
async function readCurrentSpec(
  deps: DeploymentsDeps,
  { name, current: release }: Definition,
  nodes: NodeInfo[],
): Promise<ServiceSpec | null> {
  if (release === null) return null;
  const answers = nodes
    .filter(isOnline)
    .slice(0, maxAsked)
    .map((node) => deps.agents(node).call(name, 'inspect', { release }, { timeoutMs }));
  return (await Promise.any(answers).catch(() => null))?.spec ?? null;
}

/** Returns the names that the committed release sets under `env`, or none if no host with it responds. */
export async function readEnvNames(deps: DeploymentsDeps, definition: Definition): Promise<string[]> {
  const nodes = await readNodes(deps);
  const holders = nodes.filter((node) => summaryOf(node, definition.name)?.release === definition.current);
  const spec = await readCurrentSpec(deps, definition, holders);
  return spec === null ? [] : envNamesOf(spec);
}

const isSecret = ({ secrets }: DeployInput, name: string): boolean =>
  secrets?.secrets.some((one) => one.name === name) ?? false;

/** `env` may have the default for hosts without a value of their own. */
function isOverriddenEverywhere({ members, hosts, facts }: DeployInput, name: string): boolean {
  const placed = members.filter((node) => matchesPlacement(hosts, node));
  return placed.length > 0 && placed.every(({ nodeId }) => facts.get(nodeId)?.overridden?.includes(name));
}

/**
 * Moving a value to another process is no change. A new variable is one only beside a secret, and not if it is empty:
 * it may be a default for further hosts, or hold the place of its secret.
 */
function isChanged(
  input: DeployInput,
  { name, value, expands }: ManifestVariable,
  running: ManifestVariable[],
): boolean {
  const before = running.filter((one) => one.name === name);
  if (before.length === 0) return value !== '' && isSecret(input, name);
  return !before.some((one) => one.value === value && one.expands === expands);
}

/** Asks a host for the running release only if a variable of the target's `spec` is hidden. Never rejects. */
export async function findHiddenChanges(
  deps: DeploymentsDeps,
  input: DeployInput,
  spec: ServiceSpec | undefined,
): Promise<ManifestVariable[]> {
  const { definition, members, reports, target } = input;
  if (spec === undefined || !isUsersDeploy(input) || definition?.current === target.version.buildHash) return [];
  const hidden = manifestVariables(spec).filter(
    ({ name }) => isSecret(input, name) || isOverriddenEverywhere(input, name),
  );
  if (hidden.length === 0) return [];
  if (definition?.current == null) return hidden.filter((one) => isChanged(input, one, []));
  const { current } = definition;
  const holders = members.filter(({ nodeId }) => reports.get(nodeId)?.staged.includes(current));
  const running = await readCurrentSpec(deps, definition, holders);
  // Without the running release, nothing shows that a value has changed.
  return running === null ? [] : hidden.filter((one) => isChanged(input, one, manifestVariables(running)));
}

export function refuseHiddenChanges(input: DeployInput): Refusal[] {
  const { hiddenChanges = [] } = input;
  const bySecrets = hiddenChanges.filter(({ name }) => isSecret(input, name));
  const byFiles = hiddenChanges.filter(({ name }) => isOverriddenEverywhere(input, name));
  return [...refuseForSecrets(input, bySecrets), ...refuseForFiles(input, byFiles)];
}

const namesOf = (variables: ManifestVariable[]): string[] => [...new Set(variables.map(({ name }) => name))];
const fieldsOf = (variables: ManifestVariable[]): string =>
  namesText([...new Set(variables.map(({ field }) => `\`${field}\``))]);

function refuseForFiles({ facts }: DeployInput, hidden: ManifestVariable[]): Refusal[] {
  const [nodeId, found] = [...facts].find(([, { overridden }]) => overridden !== undefined) ?? [];
  if (hidden.length === 0 || nodeId === undefined) return [];
  const names = namesText(namesOf(hidden));
  const seen = `the change of ${names} in ${fieldsOf(hidden)} would have no effect, because the environment file of every host overrides it`;
  const next = `remove ${names} from ${found?.envFile} on the hosts, or from ${fieldsOf(hidden)} in claudecluster.yaml`;
  return [refusal('hidden-variable', nodeId, seen, 'a host that uses the value', next)];
}

/** The secret goes last, because the running release may require it, or would get its own outdated value. */
function refuseForSecrets({ request, definition }: DeployInput, hidden: ManifestVariable[]): Refusal[] {
  const { service, options, isOlderClient } = request;
  const names = namesOf(hidden);
  if (names.length === 0 || options?.acceptHidden) return [];
  const fields = fieldsOf(hidden);
  const [value, secret, it] = names.length === 1 ? ['value', 'secret', 'it'] : ['values', 'secrets', 'them'];
  const seen = `the new ${value} of ${namesText(names)} in ${fields} would have no effect, because the ${secret} of the same name would hide ${it}`;
  const remove = `\`claudecluster secrets remove ${service} ${names.join(' ')}\``;
  const upgrade = isOlderClient ? 'upgrade this client, ' : '';
  const steps =
    definition?.current == null
      ? `run ${remove}`
      : `${upgrade}run ${deployCommand(service, '--accept-hidden')}, and then ${remove}`;
  const next = `to use the manifest's ${value}, ${steps}. To keep the ${secret}, remove ${it} from ${fields} in claudecluster.yaml`;
  return [refusal('hidden-variable', null, seen, 'each variable either in `env` or as a secret', next)];
}
