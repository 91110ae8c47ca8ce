/** Finds the services that an older release of claudecluster could not manage: newer fields, format 2, snapshots, or a minimum version (P11). */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { keys } from '../../base/store-keys.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Gate } from '../../ports/proxy.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Store } from '../../ports/store.ts';
import { fieldsAbove } from '../../release/field-traits.ts';
import { isInternalName } from '../../release/parts.ts';
import { format2Needs, laterNeeds, protocol5Needs } from '../../release/service-spec.ts';

/** A part of deploy/model/definition.ts. */
const definitionSchema = z.object({
  name: z.string(),
  current: z.string().nullable(),
  running: z.object({}).nullable(),
  floor: z.string().optional(),
  domains: z.array(z.string()).optional(),
  redirects: z.array(z.string()).optional(),
  routes: z.object({}).optional(),
  access: z.object({}).optional(),
  publicPorts: z.array(z.number()).optional(),
  snapshots: z.object({}).optional(),
  move: z
    .object({
      latest: z.object({ phase: z.string() }),
      formerHosts: z.array(z.object({ nodeId: z.string(), state: z.string() })),
    })
    .optional()
    .catch(undefined),
  releases: z.array(
    z.object({
      version: z.object({ buildHash: z.string(), version: z.string() }),
      settings: z.record(z.string(), z.unknown()),
    }),
  ),
});

/** The fields that a service has whatever its release says, because a rollback keeps them. */
export const keptFields = ({
  domains,
  redirects,
  routes,
  access,
  publicPorts,
}: Pick<z.infer<typeof definitionSchema>, 'domains' | 'redirects'> & {
  [Key in keyof Gate]: Gate[Key] | undefined;
}): Pick<ServiceSpec, 'redirect' | 'internal' | keyof Gate> => ({
  ...(redirects && { redirect: redirects }),
  ...(isInternalName(domains?.[0]) && { internal: true }),
  ...(routes && { routes }),
  ...(access && { access }),
  // Every new service has an empty list. Its hosts keep their ports closed under an older leader.
  ...(publicPorts?.length && { publicPorts }),
});

/** An older leader would abandon a move in its middle, and take the site from a host that forwards visitors. */
function refuseMove(
  { name, move, domains }: z.infer<typeof definitionSchema>,
  { version }: VersionInfo,
): Refusal | null {
  if (move === undefined) return null;
  if (!['moved', 'unhealthy', 'failed', 'too-slow'].includes(move.latest.phase)) {
    const seen = `the service ${name} is moving to another host, which claudecluster ${version} cannot continue`;
    return refusal('format', null, seen, 'no running move', 'update again when the move has ended');
  }
  const forwarder = domains && move.formerHosts.find(({ state }) => state === 'forwards')?.nodeId;
  if (!forwarder) return null;
  const seen = `${forwarder} forwards the visitors of ${name}, which claudecluster ${version} cannot do`;
  const next = `change DNS, and remove ${forwarder} from the cluster; then update again`;
  return refusal('format', null, seen, 'no host that forwards a moved service', next);
}

/**
 * Returns one refusal for each such service. Throws 'unavailable'.
 * @param nodes their instances count too, because an aborted deployment leaves hosts on its release
 */
export async function refuseServiceFormats(store: Store, target: VersionInfo, nodes: NodeInfo[]): Promise<Refusal[]> {
  const { max } = target.protocol;
  const readsFormat2 = max >= format2Needs.protocol;
  return (await store.list(keys.definitions)).flatMap(({ value }) => {
    const definition = parseOrNull(value, definitionSchema);
    if (definition === null) return [];
    const { name, current, running, releases, floor } = definition;
    if (floor !== undefined && !readsFormat2) {
      return refusal(
        'format',
        null,
        `the service ${name} has the minimum version ${floor}, which claudecluster ${target.version} does not enforce`,
        'no service with a minimum version',
        `run \`claudecluster services remove ${name} --keep-data\`, update, then deploy ${name} again`,
      );
    }
    if (definition.snapshots !== undefined && max < protocol5Needs.protocol) {
      const seen = `the service ${name} has snapshots, which claudecluster ${target.version} does not take`;
      const next = `run \`claudecluster snapshots off ${name}\`; then update again`;
      return refusal('format', null, seen, 'no service with snapshots', next);
    }
    const ofMove = max < laterNeeds[8].protocol ? refuseMove(definition, target) : null;
    if (ofMove !== null) return ofMove;
    // The first release is the target of the latest deployment.
    const deploying = running === null ? null : releases[0]?.version.buildHash;
    const inUse = new Set([current, deploying, ...nodes.map(({ services }) => services?.[name]?.release)]);
    const found = releases.find(
      ({ version, settings }) =>
        inUse.has(version.buildHash) &&
        (readsFormat2 ? fieldsAbove(max, settings).length > 0 : settings.format !== undefined),
    );
    const [kept] = fieldsAbove(max, keptFields(definition));
    if (found === undefined && kept !== undefined) {
      const what = kept === 'redirect' ? `redirects ${definition.redirects?.join(', ')}` : `applies \`${kept}\``;
      const seen = `the service ${name} ${what}, which claudecluster ${target.version} cannot do`;
      const edit = kept === 'internal' ? 'put a free `domain` into' : `remove \`${kept}\` from`;
      const next = `${edit} the manifest of ${name} and run ${deployCommand(name)}; then update again`;
      return refusal('format', null, seen, `no service with \`${kept}\``, next);
    }
    if (found === undefined) return [];
    if (readsFormat2) {
      const unread = fieldsAbove(max, found.settings);
      const fields = unread.map((field) => `\`${field}\``).join(', ');
      return refusal(
        'format',
        null,
        `the service ${name} runs ${found.version.version} with ${fields}, which claudecluster ${target.version} cannot read`,
        `no service with ${fields}`,
        unread.includes('workspace')
          ? `deploy ${name} from the root of its workspace; then update again`
          : `remove ${fields} from the manifest of ${name} and run ${deployCommand(name)}; then update again`,
      );
    }
    return refusal(
      'format',
      null,
      `the service ${name} runs ${found.version.version} in format ${found.settings.format}, which claudecluster ${target.version} cannot read`,
      'format 1 for all services',
      `in the project of ${name}, run ${deployCommand(name, '--format 1')}; then update again`,
    );
  });
}
