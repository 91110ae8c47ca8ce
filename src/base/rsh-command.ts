/** Builds and parses the arguments of `claudecluster rsh`. */
import { checkServiceName } from '../base/service-names.ts';
import { ClusterError } from '../errors.ts';

const servicePrefix = 'service=';

/**
 * The remote shell command that rsync starts for a transfer with a node. rsync appends its own arguments.
 * @param endpoint HOST:PORT, or NODE@HOST:PORT to accept only that node
 * @param service the service whose release is transferred; by default claudecluster itself
 */
export function rshCommand(program: string[], configFile: string, endpoint: string, service?: string): string[] {
  // Older releases refuse the extra argument, so they never transfer a service as claudecluster.
  return [...program, 'rsh', configFile, endpoint, ...(service === undefined ? [] : [`${servicePrefix}${service}`])];
}

export interface RshArguments {
  configFile: string;
  /** The node that must answer, or null for any node. */
  nodeId: string | null;
  address: string;
  service?: string;
  rsyncArgv: string[];
}

/** @param argv what follows `rsh`. Throws ClusterError 'usage'. */
export function parseRshArguments(argv: string[]): RshArguments {
  const [configFile, endpoint = '', ...rest] = argv;
  const transfer = rest[0]?.startsWith(servicePrefix)
    ? { service: checkServiceName(rest[0].slice(servicePrefix.length)), rsyncArgv: rest.slice(1) }
    : { rsyncArgv: rest };
  const at = endpoint.indexOf('@');
  const address = endpoint.slice(at + 1);
  const nodeId = at > 0 ? endpoint.slice(0, at) : null;
  if (configFile && address) return { configFile, nodeId, address, ...transfer };
  throw new ClusterError('usage', 'claudecluster rsh is an internal command for rsync', {
    wanted: 'rsh CONFIG [NODE@]HOST:PORT [service=NAME], followed by the arguments of rsync',
  });
}
