/** Reads all values below a prefix again and again. Each call transfers only those that changed (P12). */
import type { z } from 'zod';
import type { Store } from '../ports/store.ts';
import { parseAs } from './parse-as.ts';

/** The reader returns the readable values, by the rest of their keys. */
export function createPrefixReader<T>(
  store: Store,
  prefix: string,
  schema: z.ZodType<T>,
): () => Promise<Map<string, T>> {
  let cache = { revision: 0, byName: new Map<string, T | null>() };
  return async () => {
    for (let from = cache; ; from = { revision: 0, byName: new Map() }) {
      const { changed, count, revision } = await store.changes(prefix, from.revision);
      const byName = new Map(from.byName);
      for (const { key, value } of changed) {
        const parsed = parseAs(value, schema);
        byName.set(key.slice(prefix.length), 'value' in parsed ? parsed.value : null);
      }
      // A key was removed, or the store was restored.
      if (from.revision > 0 && (byName.size !== count || revision < from.revision)) continue;
      cache = { revision, byName };
      return new Map([...byName].filter((entry): entry is [string, T] => entry[1] !== null));
    }
  };
}
