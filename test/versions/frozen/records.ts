/**
 * The records of the voter that no command can freeze or report. Only an installed host shares trials, and `top` forgets
 * its history after a day. So the code of a release writes and reads them directly. `root` contains its src/.
 */
import { join } from 'node:path';
import { inside, type Machine } from './machine.ts';

type Code = typeof import('../../../src/agent/services/commands/shared-trials.ts') &
  typeof import('../../../src/agent/top/history.ts');

const files = ['agent/services/commands/shared-trials.ts', 'agent/top/history.ts'];

const trials = ['shop', 'api'].map((service) => ({ service, updateId: `d-${service}-shared` }));

async function openRecords(machine: Machine, root: string) {
  const code: Code = Object.assign({}, ...(await Promise.all(files.map((file) => import(join(root, 'src', file))))));
  const own = machine.outside(`${inside.cluster}/n1`);
  const host = { names: () => ['shop', 'api'], baseOf: (name: string) => join(own, 'services', name) };
  return {
    shared: new code.SharedTrials({ own, host, factsOf: () => undefined }),
    history: code.createHistory(join(own, 'data/top'), console.warn),
  };
}

/** The cluster must be stopped. */
export async function shareTrials(machine: Machine, root: string): Promise<void> {
  (await openRecords(machine, root)).shared.record(trials);
}

export interface Records {
  /** The services whose latest trial was shared. */
  sharedTrials: string[];
  /** The steps of the history, with the pages and queries of `shop`. */
  top: { figures: object; shop: object }[];
}

/** No daemon may have run since the freeze, because it deletes an old history. */
export async function readRecords(machine: Machine, root: string): Promise<Records> {
  const { shared, history } = await openRecords(machine, root);
  return {
    sharedTrials: trials.filter((trial) => shared.isShared(trial)).map(({ service }) => service),
    top: history
      .read(0, Infinity, 'shop')
      .map(({ figures, details }) => ({ figures, shop: details.get('shop') ?? {} })),
  };
}
