/** Turns what the guard sees on its host into the facts of a failure. services/blame/causes.ts judges them. Pure. */
import type { ObstacleCode } from '../../../ports/services.ts';
import { describeMissingData, describeVariables } from '../../../services/blame/words.ts';
import type { FailureFacts } from '../../../services/messages/failure-facts.ts';
import type { UnitFacts } from '../ports.ts';

/** The port of the processes that have failed. */
export interface PortHistory {
  port: number | null;
  /** Another program had it at a start or a crash. */
  wasTaken: boolean;
  /** The daemon's latest check found another program there. */
  isTaken: boolean;
}

export function hostFactsOf(unit: UnitFacts, { port, wasTaken, isTaken }: PortHistory): FailureFacts {
  const { missing, envFile, envProblem, diskFull, portTaken, ...others } = unit;
  const isStillTaken = isTaken || portTaken === true;
  return {
    ...others,
    ...(lacksVariables(unit) && { variables: { missing, envFile, envProblem } }),
    ...(diskFull && { diskFull }),
    ...((isStillTaken || wasTaken) && { takenPort: { port, isStillTaken } }),
  };
}

const lacksVariables = ({ missing, envProblem }: UnitFacts): boolean => envProblem !== '' || missing.length > 0;

/** Returns why the host's data or its environment file allows no trial and no job, or null. */
export function findObstacle(unit: UnitFacts): { code: ObstacleCode; seen: string } | null {
  const { missingData, volumeProblem } = unit;
  if (missingData !== undefined) return { code: 'missing-data', seen: describeMissingData(missingData) };
  if (volumeProblem?.preventsStart) return { code: 'volume', seen: volumeProblem.seen };
  return lacksVariables(unit) ? { code: 'missing-variable', seen: describeVariables(unit) } : null;
}
