import { expect, it } from 'vitest';
import { createKeyedQueue, createQueue } from './queue.ts';

function gate(): { opened: Promise<void>; open(): void } {
  let open = (): void => {};
  const opened = new Promise<void>((done) => {
    open = done;
  });
  return { opened, open };
}

it('a queue runs work in order, also after a failure, and counts what runs or waits', async () => {
  const queue = createQueue();
  const { opened, open } = gate();
  const order: string[] = [];
  const first = queue.run(async () => {
    await opened;
    order.push('first');
    throw new Error('failed');
  });
  const second = queue.run(() => order.push('second'));
  expect(queue.size()).toBe(2);
  open();
  await queue.drained();
  expect(order).toEqual(['first', 'second']);
  expect(queue.size()).toBe(0);
  await expect(first).rejects.toThrow('failed');
  expect(await second).toBe(2);
});

it('a keyed queue delays only work with the same key', async () => {
  const queue = createKeyedQueue();
  const { opened, open } = gate();
  const order: string[] = [];
  const first = queue.run('a', () => opened.then(() => order.push('a1')));
  const second = queue.run('a', () => order.push('a2'));
  await queue.run('b', () => order.push('b'));
  open();
  await Promise.all([first, second]);
  await queue.run('a', () => order.push('a3'));
  expect(order).toEqual(['b', 'a1', 'a2', 'a3']);
});
