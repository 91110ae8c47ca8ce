/**
 * The copies of a service's releases on one host. Each release has a file of its own, and one that it shares with all
 * others. `lstat` sees some damage, and only a hash sees the rest.
 */
import { createDisk, quietly } from '../../src/base/files.ts';
import { ClusterError } from '../../src/errors.ts';
import type { ServiceReleases } from '../../src/guard/service/ports.ts';
import { hasMarks } from '../../src/guard/service/releases/damage.ts';
import { unmarkDamaged } from '../../src/guard/trial/release-integrity.ts';
import { errnoError } from '../world/disk.ts';
import { removeDir, renameSync } from '../world/fs-shim.ts';
import type { Proc } from '../world/scheduler.ts';
import type { Copies, FileDamage, Instance } from './types.ts';

const disk = createDisk();

export class SimCopies implements Copies {
  /** By the hash of the release, or 'shared'. */
  readonly damage = new Map<string, FileDamage>();
  readonly everDamaged = new Set<string>();
  private readonly instance: Instance;

  constructor(instance: Instance) {
    this.instance = instance;
  }

  all(): string[] {
    return [...this.instance.world.releases.keys()].filter((hash) => this.instance.has(hash));
  }

  damageOf(hash: string): FileDamage[] {
    if (this.damage.size === 0 || !this.instance.has(hash) || !this.instance.world.releases.has(hash)) return [];
    return [hash, 'shared'].flatMap((file) => this.damage.get(file) ?? []);
  }

  isIntact(hash: string): boolean {
    return this.instance.has(hash) && this.damageOf(hash).length === 0;
  }

  spoil(file: string, damage: Omit<FileDamage, 'sinceMs'>): void {
    const { world, name } = this.instance;
    world.trace.line(`${name}: ${file === 'shared' ? file : world.label(file)} is damaged: ${JSON.stringify(damage)}`);
    if (!this.damage.has(file)) this.damage.set(file, { ...damage, sinceMs: world.sched.now() });
    for (const hash of this.all()) if (!this.isIntact(hash)) this.everDamaged.add(hash);
  }

  add(hash: string, name = hash): void {
    const { disk: own, service, world, base } = this.instance;
    if (own.full) throw errnoError('ENOSPC', hash);
    const place = own.parent(`/${service}/releases/${name}`);
    own.setNames([{ ...place, node: world.release(hash).tree }], world.sched.now());
    if (name !== hash) renameSync(`${base}/releases/${name}`, `${base}/releases/${hash}`);
    disk.fsyncDir(`${base}/releases`);
  }

  port(proc: Proc): ServiceReleases {
    const { world, base } = this.instance;
    const { copies, slowWork } = world;
    /** It sees only the damage that was there when it began. */
    const check = (hash: string, ms: number, sees: (damage: FileDamage) => boolean): Promise<void> => {
      const isDamaged = this.damageOf(hash).some(sees);
      return world.sched.later(proc, ms, () => {
        if (!this.instance.has(hash)) throw new ClusterError('not-found', `${this.instance.name} lacks the release`);
        if (isDamaged) throw new ClusterError('verify-failed', 'a file has different content');
      });
    };
    return {
      verify: (hash) =>
        check(hash, world.random.pick([2, 5, 10, 150]), ({ isHidden }) => !isHidden || copies === 'writable'),
      // Some hashes take longer than a trial.
      hash: (hash) => check(hash, copies === 'intact' ? 5 : slowWork.pick([5, 150, 150, 6_000]), () => true),
      import: (hash) => this.import(proc, hash),
      // A story has fewer releases than a host keeps, so this only checks what a host with more of them could delete.
      prune: async (protect) => {
        const { committed, trial } = this.instance.checker;
        world.schedules.keepsOnly(this.instance, [...protect, committed, trial?.release ?? committed]);
      },
      removeAll: async (keepData) => {
        if (!keepData) world.moves?.deletes(this.instance);
        world.schedules.keepsOnly(this.instance, []);
        world.oneWay.removed(this.instance);
        removeDir(base);
        this.instance.proxy.site = null;
        this.damage.clear();
      },
    };
  }

  /** Replaces the damaged files that it notices, in all releases. It hashes a linked file only if it has a reason. */
  private async import(proc: Proc, hash: string): Promise<void> {
    const { world, base, disk: own } = this.instance;
    const isSlow = world.copies === 'damaged';
    if (isSlow) {
      world.reach('import', this.instance);
      await world.sched.later(proc, world.slowWork.pick([5, 50, 700]), () => {});
    }
    const linksDamage = this.damage.get('shared')?.isHidden && !this.instance.has(hash) && !hasMarks(base);
    if (linksDamage && this.all().length > 0) {
      world.count('linked a damaged file');
      this.everDamaged.add(hash);
      return this.add(hash, `${hash}.partial`);
    }
    const damaged = this.all().filter((one) => !this.isIntact(one));
    if (own.full && damaged.length > 0) throw errnoError('ENOSPC', hash);
    for (const file of [hash, 'shared']) if (this.damage.delete(file)) world.count('repaired');
    if (!this.instance.has(hash)) this.add(hash, isSlow ? `${hash}.partial` : hash);
    for (const one of damaged) if (this.isIntact(one)) quietly(() => unmarkDamaged(base, one, disk));
  }
}
