/** Learns the `writable` of a host before 0.9.0, which does not list it among its facts. */

import pMap from 'p-map';
import { emptyRelease } from '../../services/base-directory.ts';
import type { HostFacts } from '../../services/messages.ts';
import { nameInManifest } from '../../services/writable-paths.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import { findRelease } from '../model/definition.ts';
import { changesRelease, type DeployInput, isUsersDeploy } from './input.ts';

const timeoutMs = 15_000;
const concurrency = 16;

/** The hosts that get a new path of `data`, and have not said whether their release has it under `writable`. */
export function uncheckedHosts(input: DeployInput): string[] {
  const { reports, facts, definition, target } = input;
  if (!changesRelease(input)) return [];
  return [...reports].flatMap(([nodeId, { installed }]) => {
    const running = findRelease(definition, installed)?.settings;
    const getsPath = target.settings.data?.some((path) => !running?.data?.includes(path));
    return running?.format === 2 && getsPath && facts.get(nodeId)?.writable === undefined ? nodeId : [];
  });
}

/** Reads the spec of each such host's release, unless the host has not responded at all. Never rejects. */
export async function withOlderWritable(deps: DeploymentsDeps, input: DeployInput): Promise<DeployInput> {
  const { request, members, reports } = input;
  const unchecked = isUsersDeploy(input) ? uncheckedHosts(input) : [];
  const facts = new Map<string, HostFacts>(input.facts);
  const ask = async (node: DeployInput['members'][number]): Promise<void> => {
    const known = facts.get(node.nodeId);
    if (known === undefined) return;
    const release = reports.get(node.nodeId)?.installed ?? emptyRelease;
    const { spec, image } = await deps.agents(node).call(request.service, 'inspect', { release }, { timeoutMs });
    const paths = (spec.writable ?? []).map((path) => nameInManifest(spec, 'writable', path));
    facts.set(node.nodeId, { ...known, writable: { paths, ...(image && { workdir: image.workdir }) } });
  };
  const asked = members.filter(({ nodeId }) => unchecked.includes(nodeId));
  await pMap(asked, (node) => ask(node).catch(() => {}), { concurrency });
  return { ...input, facts };
}
