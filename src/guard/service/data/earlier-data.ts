/** Names the releases whose `data` a starting release may have to take over. */
import { realpathSync } from 'node:fs';
import { orElse } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import type { EarlierData } from '../../../services/data.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';

/** Before a switch, the release that has run is the installed one. Afterwards it is the rollback target. Never throws. */
export function earlierDataOf(base: string, release: string): EarlierData {
  const { dist, distBak } = nodePaths(base);
  return {
    releases: [dist, distBak].flatMap((link) => orElse(() => [realpathSync(link)], [])),
    mayRun: release === (openTrial(base)?.knownGood ?? readInstalled(base)),
  };
}
