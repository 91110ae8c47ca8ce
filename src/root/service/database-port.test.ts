import { expect, it } from 'vitest';
import { openSocket } from './database-port.ts';

type Socket = 'inactive' | 'active without its port' | 'listening';

/** Another start replaces the first `cancelled` stops, as when the processes of a service request its database at a boot. */
async function openDespite(cancelled: number, before: Socket) {
  let socket = before;
  let stops = 0;
  const start = () => {
    if (socket === 'inactive') socket = 'listening';
  };
  const systemctl = async ([verb]: string[]) => {
    if (verb === 'start') start();
    if (verb === 'stop' && stops++ < cancelled) {
      start();
      throw new Error('Job canceled');
    }
    if (verb === 'stop') socket = 'inactive';
    return `ActiveState=${socket === 'inactive' ? 'inactive' : 'active'}`;
  };
  return [await openSocket(systemctl, 'port@shop', () => socket === 'listening'), socket];
}

it.each<Socket>(['inactive', 'active without its port'])(
  'a database gets its port although other starts cancel the stop of a socket that is %s',
  async (before) => {
    expect(await openDespite(2, before)).toEqual([true, 'listening']);
  },
);

it('the port of a database does not count as held if its stale socket cannot be stopped', async () => {
  await expect(openDespite(1_000, 'active without its port')).rejects.toThrow('canceled');
});
