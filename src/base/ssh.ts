/** Names a host to the user's own `ssh`, whose configuration, agent and host key checks all apply. */
import { ClusterError } from '../errors.ts';

const destinationPattern = /^(?:ssh:\/\/)?(?:(\w[\w.@+-]*)@)?(\[[\da-f:.]+\]|\w[\w.-]*)(?::(\d{1,5}))?$/i;
const bareIpv6Pattern = /^(?:(\w[\w.@+-]*)@)?([\da-f]*:[\da-f]*:[\da-f:.]*)$/i;

/**
 * Returns the arguments that end the options of `ssh` and name `[USER@]HOST[:PORT]`. HOST may be an alias of its
 * configuration. Throws ClusterError 'usage' for anything else, so a destination never becomes an option or a command.
 */
export function sshDestination(given: string): string[] {
  const [, user, host, port] = destinationPattern.exec(given) ?? bareIpv6Pattern.exec(given) ?? [];
  if (host === undefined || (port !== undefined && !(Number(port) >= 1 && Number(port) <= 65_535))) {
    throw new ClusterError('usage', `${JSON.stringify(given)} is not a destination for ssh`, {
      wanted: '[USER@]HOST[:PORT], such as root@203.0.113.7, or a Host of your ssh configuration',
    });
  }
  const bare = host.replace(/^\[|\]$/g, '');
  return [...(port === undefined ? [] : ['-p', port]), '--', user === undefined ? bare : `${user}@${bare}`];
}
