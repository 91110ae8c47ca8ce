/** The step 'command': the command of `run --at`, on an unpacked copy. The copy has the service's real secrets. */
import { ClusterError } from '../../../errors.ts';
import { writeFrame } from '../../../services/one-off-protocol.ts';
import { notIsolated, type Step } from '../../../services/snapshots/steps.ts';
import { outsideImage } from '../../launch.ts';
import { serveOneOff } from '../../one-off/serve.ts';
import { acceptConnection } from '../socket.ts';
import { enterRelease, isIsolated, layOut, withDatabases } from './start.ts';
import { directoryIn } from './unpack.ts';

export const command: Step<'command'> = async ({ order, dirs: { copy } }, { signal, onProgress }) => {
  const { spec, env, network, databases = {}, hostPath } = order;
  if (!isIsolated(order.hostNetwork)) throw notIsolated('it gets no network namespace of its own');
  const state = directoryIn(copy, 'state');
  const application = enterRelease(copy, { dir: await layOut(copy, state, spec, signal), spec, env, network });
  const surroundings = hostPath === undefined ? application : { spec, ...outsideImage(spec, env, hostPath) };
  await withDatabases(state, databases, signal, async () => {
    onProgress({ step: 'running the command' });
    const socket = await acceptConnection(signal);
    if (socket === null) throw new ClusterError('unavailable', 'the client did not send its command');
    for (const note of order.notes) await writeFrame(socket, 'stderr', `claudecluster: ${note}\n`);
    await serveOneOff(socket, { ...surroundings, version: spec.version });
  });
  return {};
};
