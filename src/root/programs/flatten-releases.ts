/**
 * Flattens the releases of all services, unless the host allows layers. claudecluster-flatten.service runs it for an
 * older daemon, and `prerm` for an older package. Exit codes: 0 success, 1 failure (the reason is printed).
 */
import { hostPaths } from '../../systemd/host-paths.ts';
import { exitWith } from '../../systemd/program-ports.ts';
import { flattenHost } from '../layers/flatten-host.ts';

const say = (line: string): void => void process.stderr.write(`claudecluster: ${line}\n`);

process.umask(0o022);
exitWith(
  flattenHost(hostPaths(), say).then((isDone) => (isDone ? 0 : 1)),
  (thrown) => say(`cannot flatten the releases of services: ${String(thrown)}`),
);
