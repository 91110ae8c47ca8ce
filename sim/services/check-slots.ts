/** Checks each change of the slots' files against the product's table of transitions. */
import { readSlotStates } from '../../src/guard/service/slots/slots.ts';
import { type Slot, slots } from '../../src/ports/services.ts';
import { isTransition, type SlotStateName } from '../../src/services/slot-transitions.ts';
import type { Instance } from './types.ts';

const slotFile = /\/(?:process|beside|replica-web\.\d|assignment)\.json$/;

export class SimSlotChecker {
  private readonly instance: Instance;
  /** A series names one process, with its restarts after a crash. */
  private readonly latest = new Map<Slot, { series: string | undefined; name: SlotStateName }>();

  constructor(instance: Instance) {
    this.instance = instance;
  }

  fileChanged(path: string): void {
    const { world, host, base, runDir } = this.instance;
    if (!world.features.domains || !slotFile.test(path)) return;
    const states = readSlotStates({ base, runDir, bootId: host.bootId });
    for (const slot of slots) {
      const state = states[slot];
      const { name } = state;
      const series = 'order' in state ? state.order.series : state.record?.series;
      const before = this.latest.get(slot);
      this.latest.set(slot, { series, name });
      if (series === undefined || before?.series !== series || before.name === name) continue;
      if (!isTransition(before.name, name))
        world.violate('slot states', `${slot} of ${this.instance.name} changes from ${before.name} to ${name}`);
    }
  }
}
