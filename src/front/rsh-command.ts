/** Builds and parses the arguments of `claudecluster rsh`. */
import { ClusterError } from '../errors.ts';

/**
 * The remote shell command that rsync starts for a transfer with a node. rsync appends its own arguments.
 * @param endpoint HOST:PORT, or NODE@HOST:PORT to accept only that node
 */
export function rshCommand(program: string[], configFile: string, endpoint: string): string[] {
  return [...program, 'rsh', configFile, endpoint];
}

export interface RshArguments {
  configFile: string;
  /** The node that must answer, or null for any node. */
  nodeId: string | null;
  address: string;
  rsyncArgv: string[];
}

/** @param argv what follows `rsh`. Throws ClusterError 'usage'. */
export function parseRshArguments(argv: string[]): RshArguments {
  const [configFile, endpoint = '', ...rsyncArgv] = argv;
  const at = endpoint.indexOf('@');
  const address = endpoint.slice(at + 1);
  if (configFile && address) return { configFile, nodeId: at > 0 ? endpoint.slice(0, at) : null, address, rsyncArgv };
  throw new ClusterError('usage', 'claudecluster rsh is an internal command for rsync', {
    wanted: 'rsh CONFIG [NODE@]HOST:PORT, followed by the arguments of rsync',
  });
}
