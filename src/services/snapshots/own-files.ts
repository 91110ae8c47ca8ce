/** Our own files in a state directory. No save has them as files. */
import { engines, rootOf } from '../databases.ts';
import { lossMarkOf } from '../network.ts';
import { postgresRoot } from '../postgres.ts';

export const bytecode = '.claudecluster-bytecode';

/** From the state directory. */
export const ownFiles = [
  lossMarkOf(''),
  ...engines.map((engine) => rootOf(engine, '')),
  `${postgresRoot('')}.partial`,
  bytecode,
  '.claudecluster-job.json',
];
