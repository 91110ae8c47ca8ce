/** Runs asynchronous work in the order of its arrival. Root's programs load this file, so it cannot use p-limit. */

export interface Queue {
  /** Starts `work` when all earlier work has ended, also with a failure, and returns its result. */
  run<T>(work: () => T | Promise<T>): Promise<T>;
  /** The number of pieces that run or wait. */
  size(): number;
  /** Resolves when the work that was added so far has ended. Never rejects. */
  drained(): Promise<void>;
}

export function createQueue(): Queue {
  let last = Promise.resolve();
  let size = 0;
  const leave = (): void => {
    size -= 1;
  };
  return {
    run(work) {
      size += 1;
      const result = last.then(work);
      last = result.then(leave, leave);
      return result;
    },
    size: () => size,
    drained: () => last,
  };
}

export interface KeyedQueue {
  /** Like `Queue.run`, but waits only for work with the same key. */
  run<T>(key: string, work: () => T | Promise<T>): Promise<T>;
}

/** A key uses memory only while it has work. */
export function createKeyedQueue(): KeyedQueue {
  const queues = new Map<string, Queue>();
  return {
    run(key, work) {
      const queue = queues.getOrInsertComputed(key, createQueue);
      return queue.run(work).finally(() => {
        if (queue.size() === 0 && queues.get(key) === queue) queues.delete(key);
      });
    },
  };
}

/** Returns a function that runs at most `max` pieces of work at a time, in the order of their arrival. */
export function createLimiter(max: number): <T>(work: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  let free = max;
  return async (work) => {
    if (free > 0) free -= 1;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      return await work();
    } finally {
      const next = waiting.shift();
      if (next === undefined) free += 1;
      else next();
    }
  };
}
