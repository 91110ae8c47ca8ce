/** Tells a client which files the running release of a static site serves, before the client leaves them out. */
import { type DeploymentsDeps, isOnline, readNodes, summaryOf } from '../hosts.ts';
import { readDefinition, unlessRemoved } from '../model/definition.ts';
import type { PublishedRequest } from '../service-api.ts';

const maxAsked = 3;

/** Returns those of the paths that the committed release serves, or null if no node that has it can tell. */
export async function findPublishedFiles(
  deps: DeploymentsDeps,
  { service, paths }: PublishedRequest,
): Promise<string[] | null> {
  const release = unlessRemoved((await readDefinition(deps.store, service)).definition)?.current;
  if (release == null) return [];
  const online = (await readNodes(deps)).filter(isOnline);
  const holders = online.filter((node) => summaryOf(node, service)?.release === release).slice(0, maxAsked);
  // The leader keeps the uploads, and a heartbeat may not show the latest deployment yet.
  const self = online.filter(({ nodeId }) => nodeId === deps.selfNodeId);
  const answers = [...new Set([...holders, ...self])].map((node) =>
    deps.agents(node).call(service, 'publishedFiles', { release, paths }),
  );
  return Promise.any(answers).catch(() => null);
}
