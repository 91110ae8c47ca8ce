import { expect, it, vi } from 'vitest';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import type { ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import type { InstanceStatus } from './instance-status.ts';
import { createNotes } from './notes.ts';

it('a passed check of web is noted again at once when a worker has started, so that the guard still accepts it', () => {
  const note = vi.fn();
  const notes = createNotes({ host: { note } as unknown as ServiceHost, clock: steppedClock(), bootId: 'b' }, 'shop');
  const web = { incarnation: 'web', release: 'r' } as ServiceProcess;
  const instance = (incarnation: string) =>
    ({ state: 'starting', process: { ...web, incarnation }, processes: [] }) as unknown as InstanceStatus;
  notes.write(web, instance('with the old worker'), 0, { healthy: true, seen: '', portTaken: false });
  notes.keepFresh(web, instance('with the old worker'), 0);
  expect(note).toHaveBeenCalledTimes(1);
  notes.keepFresh(web, instance('with the new worker'), 0);
  expect(note.mock.lastCall?.[1]).toMatchObject({ incarnation: 'with the new worker', webHealthy: true });
});

it('a note has only the fields that a guard reads', () => {
  const note = vi.fn();
  const notes = createNotes({ host: { note } as unknown as ServiceHost, clock: steppedClock(), bootId: 'b' }, 'shop');
  const web = { incarnation: 'web', release: 'r' } as ServiceProcess;
  const check = { passed: false, seen: 'HTTP status 500', cause: 500, portTaken: false, healthy: false };
  notes.write(web, { state: 'starting', process: web } as InstanceStatus, 0, check);
  expect(Object.keys(note.mock.lastCall?.[1]).join(' ')).toBe(
    'seen portTaken healthy sign incarnation release bootId atMs watchingSinceMs',
  );
});
