/** A queue that batches the changes which arrive during a transaction into the next one (P12). */

interface Waiting<Item, Result> {
  item: Item;
  resolve(result: Result): void;
  reject(thrown: unknown): void;
}

/** The results for the first entries of a batch, in order. The remaining entries are queued again. */
export interface Served<Result> {
  taken: ({ result: Result } | { thrown: unknown })[];
}

/** @param serve handles at least one entry and returns errors as results; it never rejects */
export function createLine<Item, Result>(
  serve: (items: Item[]) => Promise<Served<Result>>,
): (item: Item) => Promise<Result> {
  let waiting: Waiting<Item, Result>[] = [];
  let busy = false;

  const run = async (): Promise<void> => {
    busy = true;
    while (waiting.length > 0) {
      const these = waiting;
      waiting = [];
      const { taken } = await serve(these.map(({ item }) => item));
      taken.forEach((answer, at) => {
        if ('result' in answer) these[at]?.resolve(answer.result);
        else these[at]?.reject(answer.thrown);
      });
      waiting = [...these.slice(taken.length), ...waiting];
    }
    busy = false;
  };

  return (item) =>
    new Promise((resolve, reject) => {
      waiting.push({ item, resolve, reject });
      if (!busy) void run();
    });
}
