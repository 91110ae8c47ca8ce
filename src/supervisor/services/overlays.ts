/** Gives a process of `dev up` the views that root mounts on an installed host. Its overlays are copies. */
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, quietly } from '../../base/files.ts';
import type { Clock } from '../../ports/clock.ts';
import { deleteTrees } from '../../release/trash.ts';
import { type Beginning, beginOverlays, prepareOverlay } from '../../services/overlays/begin.ts';
import { copyImage } from '../../services/overlays/copy.ts';
import { imageTreesOf, isThrownAway, keyOf, type OverlayKey, overlaysOf } from '../../services/overlays/store.ts';
import { overlaysInUse } from '../../services/overlays/views.ts';

export interface ViewOrder extends Pick<Beginning, 'spec' | 'variables'> {
  /** A name that no other running process of the service has. */
  unit: string;
  key: OverlayKey;
  log(line: string): void;
}

export class Views {
  readonly dir: string;
  private readonly base: string;
  private readonly clock: Clock;
  /** Two starts must neither copy the same image, nor move data that the other is about to use. */
  private latest: Promise<unknown> = Promise.resolve();
  private readonly deletions = new Set<Promise<void>>();

  /** No process of an earlier supervisor has survived it. */
  constructor(base: string, dir: string, clock: Clock) {
    this.base = base;
    this.dir = dir;
    this.clock = clock;
    rmSync(dir, { recursive: true, force: true });
  }

  /** Throws errno errors and ClusterError 'disk'. */
  open(order: ViewOrder): Promise<void> {
    const opened = this.latest.then(() => this.create(order));
    this.latest = opened.catch(() => {});
    return opened;
  }

  /** Call it when all processes of the unit have ended. Never rejects. */
  async close(unit: string): Promise<void> {
    const oneOffs = namesIn(join(this.dir, unit)).filter((id) => isThrownAway(keyOf(id) ?? { owner: '' }));
    quietly(() => rmSync(join(this.dir, unit), { recursive: true, force: true }));
    const deletion = deleteTrees(oneOffs.map((id) => join(overlaysOf(this.base), id)));
    this.deletions.add(deletion);
    await deletion;
    this.deletions.delete(deletion);
  }

  /** Waits for the deletions that `close` has begun, so that none outlives the supervisor. Never rejects. */
  async drained(): Promise<void> {
    await Promise.all(this.deletions);
  }

  private async create({ unit, key, log, ...start }: ViewOrder): Promise<void> {
    const { base, dir, clock } = this;
    await this.close(unit);
    const [inUse, wallIso] = [overlaysInUse(dir), clock.wallIso()];
    const { own, isUnprepared, earlier } = beginOverlays(base, key, { ...start, wallMs: Date.parse(wallIso), inUse });
    const link = async (id: string): Promise<void> => {
      const tree = await copyImage(imageTreesOf(base, keyOf(id)?.release ?? ''), join(overlaysOf(base), id));
      mkdirSync(join(dir, unit), { recursive: true });
      symlinkSync(tree, join(dir, unit, id));
    };
    for (const id of earlier) await link(id);
    if (own === undefined) return;
    await link(own.id);
    symlinkSync(own.id, join(dir, unit, 'own'));
    if (isUnprepared && !inUse.has(own.id))
      prepareOverlay(base, own, { inUse, wallIso, log: (line) => log(`claudecluster: ${line}`) });
  }
}
