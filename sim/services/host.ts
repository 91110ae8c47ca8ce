/** One machine: its boots, its disks and its processes. */

import { keys } from '../../src/base/store-keys.ts';
import type { NodeRole } from '../../src/ports/membership.ts';
import { newDir, type SimDisk } from '../world/disk.ts';
import { endProc, newProc, type Proc } from '../world/scheduler.ts';
import { startAsking } from './balancer.ts';
import { SimDaemon } from './daemon.ts';
import { SimInstance } from './instance.ts';
import { type Daemon, type Host, type Instance, required, type World } from './types.ts';

export class SimHost implements Host {
  readonly world: World;
  readonly id: string;
  readonly role: NodeRole;
  readonly disks: SimDisk[];
  readonly instances: Instance[];
  readonly procs = new Map<number, Proc>();
  wallOffsetMs = 0;
  isUp = false;
  isGone = false;
  bootId = '';
  bootedAtMs = 0;
  daemon: Daemon | null = null;
  announced: Daemon | null = null;
  ownUpdate: 'drain' | 'trial' | null = null;
  cutInWrites = 0;
  peer: Host['peer'];

  constructor(world: World, id: string, role: NodeRole) {
    this.world = world;
    this.id = id;
    this.role = role;
    this.instances = world.services.map((service) => new SimInstance(this, service));
    const own = world.mount(id, this);
    own.setNames([{ ...own.parent('/data'), node: newDir() }], 0);
    own.syncAll();
    this.disks = [own, ...this.instances.map(({ disk }) => disk)];
    world.mount(`${id}.run`, this);
  }

  instance(service: string): Instance {
    return required(
      this.instances.find((one) => one.service === service),
      service,
    );
  }

  asMember(): ReturnType<Host['asMember']> {
    const { id, role, world } = this;
    return { nodeId: id, role, labels: JSON.parse(world.store.get(keys.labelsOf(id))?.value ?? '{}') };
  }

  spawn(name: string): Proc {
    const proc = newProc(name, this.id, 100 + this.procs.size);
    this.procs.set(proc.pid, proc);
    return proc;
  }

  boot(): void {
    this.isUp = true;
    this.bootedAtMs = this.world.sched.now();
    this.bootId = `boot-${this.bootedAtMs}`;
    this.procs.clear();
    for (const instance of this.instances) instance.boot();
    if (this.world.features.balancer !== null) startAsking(this);
  }

  startDaemon(): void {
    if (this.isUp) this.daemon ??= new SimDaemon(this);
  }

  stopDaemon(): void {
    if (this.daemon !== null) endProc(this.daemon.proc);
    this.daemon = null;
  }

  beforeWrite(change: string, path: string): void {
    if (this.cutInWrites === 0 || --this.cutInWrites > 0) return;
    this.world.trace.line(`${this.id}: power cut before ${change} ${path}`);
    this.reboot('power cut');
  }

  reboot(how: 'orderly' | 'power cut', offMs?: number): void {
    if (!this.isUp) return;
    const { world } = this;
    world.impact.hit(this, 'reboot');
    this.isUp = false;
    this.cutInWrites = 0;
    this.stopDaemon();
    for (const instance of this.instances) instance.shutDown(how === 'orderly');
    for (const proc of this.procs.values()) endProc(proc);
    if (this.isGone) return;
    world.finishAfter(offMs ?? world.random.int(500, 5_000), () => {
      for (const disk of this.disks) {
        if (how === 'orderly') disk.syncAll();
        else disk.powerCut(world.random);
      }
      world.trace.line(`${this.id} boots`);
      this.boot();
      world.finishAfter(world.random.pick([0, 300, 2_500]), () => this.startDaemon());
    });
  }
}
