/** Finds the services with fields that 0.9.0 could not manage, before an update returns to it (P11). */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { keys } from '../../base/store-keys.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Store } from '../../ports/store.ts';
import { describeRemoval, newFieldsOf } from '../../release/field-traits.ts';

/** A part of deploy/model/definition.ts. */
const definitionSchema = z.object({
  name: z.string(),
  current: z.string().nullable(),
  running: z.object({}).nullable(),
  publicPorts: z.array(z.number()).optional(),
  releases: z.array(
    z.object({
      version: z.object({ buildHash: z.string(), version: z.string() }),
      settings: z.record(z.string(), z.unknown()),
    }),
  ),
});

/**
 * The new fields that a service has whatever its release says, because a rollback keeps them. Every new service has an
 * empty `publicPorts`, and its hosts keep their ports closed under 0.9.0.
 */
export const keptFields = ({
  publicPorts,
}: {
  publicPorts?: number[] | undefined;
}): Pick<ServiceSpec, 'publicPorts'> => (publicPorts?.length ? { publicPorts } : {});

/**
 * Returns one refusal for each such service. Throws 'unavailable'.
 * @param target a release that cannot read the new fields
 * @param nodes their instances count too, because an aborted deployment leaves hosts on its release
 */
export async function refuseServiceFormats(store: Store, target: VersionInfo, nodes: NodeInfo[]): Promise<Refusal[]> {
  return (await store.list(keys.definitions)).flatMap(({ value }) => {
    const definition = parseOrNull(value, definitionSchema);
    if (definition === null) return [];
    const { name, current, running, releases } = definition;
    const refuse = (names: string[], describe: (fields: string) => string): Refusal => {
      const fields = names.map((field) => `\`${field}\``).join(', ');
      const next = `${describeRemoval(names, `the manifest of ${name}`)} and run ${deployCommand(name)}; then update again`;
      return refusal('format', null, `the service ${name} ${describe(fields)}`, `no service with ${fields}`, next);
    };
    // The first release is the target of the latest deployment.
    const deploying = running === null ? null : releases[0]?.version.buildHash;
    const inUse = new Set([current, deploying, ...nodes.map(({ services }) => services?.[name]?.release)]);
    const found = releases.find(
      ({ version, settings }) => inUse.has(version.buildHash) && newFieldsOf(settings).length > 0,
    );
    const cannot = `which claudecluster ${target.version} cannot`;
    if (found !== undefined)
      return refuse(
        newFieldsOf(found.settings),
        (fields) => `runs ${found.version.version} with ${fields}, ${cannot} read`,
      );
    const kept = newFieldsOf(keptFields(definition));
    return kept.length === 0 ? [] : refuse(kept, (fields) => `applies ${fields}, ${cannot} do`);
  });
}
