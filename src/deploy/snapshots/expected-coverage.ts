/** Predicts for `snapshots setup` what the service's next snapshot will hold. */
import type { NodeInfo } from '../../ports/membership.ts';
import { visible } from '../../project/manifest/field-types.ts';
import { providedVariablesOf, redis } from '../../services/databases.ts';
import { coverageOf, usualDatabaseVariables } from '../../services/snapshots/coverage.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { currentEngines, type Definition, findRelease, recordedEngines } from '../model/definition.ts';
import { readSecrets } from '../secrets/sets.ts';
import type { ExpectedCoverage } from './api.ts';

const limits = { timeoutMs: 15_000 };

/** Only a host has the manifest's variables and the environment file. Without its answer, the store must suffice. */
export async function expectedCoverage(
  deps: GatherDeps,
  definition: Definition,
  host: NodeInfo,
): Promise<ExpectedCoverage> {
  const { name: service, current } = definition;
  const agent = deps.agents(host);
  const question = { requires: usualDatabaseVariables, withData: false, nextKept: { paths: [] } };
  const [{ secrets }, inspected, facts] = await Promise.all([
    readSecrets(deps.store, service, definition.secrets?.revision ?? ''),
    current === null ? null : agent.call(service, 'inspect', { release: current }, limits).catch(() => null),
    agent.call(service, 'facts', question, limits).catch(() => null),
  ]);
  const { data = [], packages = [], requires = [] } = findRelease(definition, current)?.settings ?? {};
  const engines = [...new Set([...currentEngines(definition), ...recordedEngines(definition)])];
  const inFile = usualDatabaseVariables.filter((name) => facts?.missing.includes(name) === false);
  const provided = providedVariablesOf(engines);
  const required = requires.filter((name) => !provided.includes(name));
  const spec = inspected?.spec ?? { data, packages };
  const coverage = coverageOf({
    spec: { ...spec, data: [...(spec.data ?? []), ...(facts?.overlays?.leftInherited ?? [])] },
    engines,
    names: [...secrets.map(({ name }) => name), ...inFile, ...required],
    inOverlays: facts?.overlays?.left.map(({ path }) => visible(path, 200)) ?? [],
  });
  return {
    coverage,
    ...(engines.includes(redis) && { hasRedis: true }),
    ...(inspected?.spec.snapshots?.dump && { hasDump: true }),
  };
}
