/** The tasks that give a host the plan of its rounds, and take it away. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { RoundsPlan } from '../../ports/snapshots.ts';
import { roundsStateFile } from '../../services/rounds/state-file.ts';
import type { Conductor } from '../snapshots/step.ts';

const planFile = (base: string): string => join(nodePaths(base).data, 'rounds-plan.json');

export const roundsTasks = {
  async 'start-rounds'({ base, disk }: Conductor, { plan }: { plan: RoundsPlan }): Promise<object> {
    writeJsonAtomic(planFile(base), plan);
    writeJsonAtomic(roundsStateFile(base), { revision: plan.revision, spans: [], parts: {} }, disk);
    return {};
  },
  async 'end-rounds'({ base }: Conductor): Promise<object> {
    for (const file of [planFile(base), roundsStateFile(base)]) rmSync(file, { force: true });
    return {};
  },
};
