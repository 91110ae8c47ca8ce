/** Finds what exists only on the old server, and would be lost with it. Pure. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { envFilesDir, rootKeyFile, statesDir } from './host-files.ts';
import { hostsOf, type Situation } from './situation.ts';

/** @param leaving the services that have yet to move. A move takes their state directories along */
export function findLeftovers(situation: Situation, leaving: string[]): Refusal[] {
  const { old, target, services, undeliveredSecrets } = situation;
  const [from, to] = [old.nodeId, target.nodeId];
  const found: Refusal[] = [];
  const add = (seen: string, next: string): void =>
    void found.push(refusal('leftover', from, seen, `nothing that exists only on ${from}`, next));

  if (old.files.hasRootKey)
    add(
      "the cluster's root key is still there",
      `copy ${rootKeyFile} from ${from} to a safe place, such as a password manager, and delete it on ${from}`,
    );
  const moved = services.filter(({ move }) => move?.from === from && ['moved', 'unhealthy'].includes(move.phase));
  const copied = [...leaving, ...moved.map(({ name }) => name)];
  for (const name of old.files.states.filter((one) => !copied.includes(one)))
    add(
      `${statesDir}/${name} has files that no move has copied`,
      `copy what you need from ${statesDir}/${name} on ${from}`,
    );
  for (const name of undeliveredSecrets)
    add(
      `${name} has secrets, but no release that brings them to another host`,
      `run ${deployCommand(name)}, or \`claudecluster services remove ${name}\``,
    );

  for (const service of services) {
    const { name, stopped, nodes, snapshots } = service;
    const hosts = hostsOf(situation, service);
    const envFile = old.files.envFiles[name];
    // A move compares the environment files itself.
    if (hosts.includes(from) && hosts.includes(to) && envFile !== undefined && !(name in target.files.envFiles))
      add(`${to} lacks the environment file of ${name}`, `copy ${envFilesDir}/${name}.env from ${from} to ${to}`);
    const hasMoved = moved.includes(service) && !hosts.includes(from);
    if (hasMoved && !stopped && !nodes.some(({ nodeId, healthy }) => nodeId !== from && healthy))
      add(
        `${name} is not healthy since its move, and may need its old copy`,
        `see \`claudecluster services show ${name}\`, and deploy a fix`,
      );
    const isSavedElsewhere = snapshots?.hosts.some(({ nodeId, last }) => nodeId !== from && last !== null);
    if ((hasMoved || leaving.includes(name)) && snapshots?.repository.startsWith('/') && !isSavedElsewhere)
      add(
        `all snapshots of ${name} are in ${snapshots.repository} there`,
        `give ${name} a new repository with \`claudecluster snapshots setup ${name}\`, and run \`claudecluster snapshots save ${name}\``,
      );
  }
  return found;
}
