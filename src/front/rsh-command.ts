/** Builds and parses the arguments of `claudecluster rsh`. */
import { ClusterError } from '../errors.ts';

/**
 * The remote shell command that rsync starts for a transfer with a node. rsync appends its own arguments.
 * @param place HOST:PORT, or NODE@HOST:PORT to accept only that node
 */
export function rshCommand(program: string[], configFile: string, place: string): string[] {
  return [...program, 'rsh', configFile, place];
}

export interface RshWords {
  configFile: string;
  /** The node that must answer, or null for any node. */
  nodeId: string | null;
  address: string;
  rsyncArgv: string[];
}

/** @param argv what follows `rsh`. Throws ClusterError 'usage'. */
export function parseRshWords(argv: string[]): RshWords {
  const [configFile, place = '', ...rsyncArgv] = argv;
  const at = place.indexOf('@');
  const address = place.slice(at + 1);
  if (configFile && address) return { configFile, nodeId: at > 0 ? place.slice(0, at) : null, address, rsyncArgv };
  throw new ClusterError('usage', 'claudecluster rsh is an internal command for rsync', {
    wanted: 'rsh CONFIG [NODE@]HOST:PORT, followed by the arguments of rsync',
  });
}
