/**
 * The marks by which jobs, runs and the tasks of snapshots start at most once. A mark is written before the start, and
 * later receives the result. Programs of other releases share these files, so their directories and fields are fixed.
 */
import { type Disk, quietly } from '../../../base/files.ts';
import {
  listNumbered,
  type NumberedFile,
  pruneNumbered,
  readNumbered,
  writeNumbered,
} from '../../../services/numbered-files.ts';
import type { InstanceFiles } from '../ports.ts';

type Writer = InstanceFiles & { disk: Disk };
export type Mark<Kind> = NumberedFile & { kind: Kind };

interface MarkRules<Kind extends string> {
  /** How many marks of each kind stay. If an id has several kinds, the first one here counts. */
  kept: Record<Kind, number>;
  dirOf(files: InstanceFiles, kind: Kind): string;
  hasResult(mark: NumberedFile, files: InstanceFiles): boolean;
  /** A mark of an earlier boot stays unfinished until it gets a result. Default: false. */
  outlastsBoot?: boolean;
  /** The kind or the function that takes a result which a full disk has refused. */
  spare: NoInfer<Kind> | ((deps: Writer, id: string, fields: object) => void);
}

export interface MarkStore<Kind> {
  /** Never throws. */
  read(files: InstanceFiles, id: string): Mark<Kind> | null;
  /** Within a kind, the newest comes first. Throws errno errors. */
  list(files: InstanceFiles): Mark<Kind>[];
  /** The marks that wait for a result, and so are never pruned. Throws errno errors. */
  unfinished(files: InstanceFiles): Mark<Kind>[];
  /** The mark becomes the newest of its kind, unless `fields` has its `serial`. Throws errno errors. */
  write(deps: Writer, kind: Kind, id: string, fields: object): void;
  /** Like `write`, for fields with a result. Never throws. */
  finish(deps: Writer, kind: Kind, id: string, fields: object): void;
}

export function createMarkStore<Kind extends string>(rules: MarkRules<Kind>): MarkStore<Kind> {
  const { kept, dirOf, hasResult, outlastsBoot, spare } = rules;
  const kinds = Object.keys(kept) as Kind[];
  const store: MarkStore<Kind> = {
    read(files, id) {
      for (const kind of kinds) {
        const file = readNumbered(dirOf(files, kind), id);
        if (file !== null) return { ...file, kind };
      }
      return null;
    },
    list: (files) => kinds.flatMap((kind) => listNumbered(dirOf(files, kind)).map((file) => ({ ...file, kind }))),
    unfinished: (files) =>
      store
        .list(files)
        .filter((mark) => (outlastsBoot || mark.fields.bootId === files.bootId) && !hasResult(mark, files))
        .filter((mark) => !hasResult(store.read(files, mark.id) ?? mark, files)),
    write(deps, kind, id, fields) {
      writeNumbered(dirOf(deps, kind), id, fields, deps.disk);
      const unfinished = store.unfinished(deps).map((mark) => mark.id);
      pruneNumbered(dirOf(deps, kind), kept[kind], [id, ...unfinished], deps.disk);
    },
    finish(deps, kind, id, fields) {
      try {
        store.write(deps, kind, id, fields);
      } catch {
        quietly(() => (typeof spare === 'function' ? spare(deps, id, fields) : store.write(deps, spare, id, fields)));
      }
    },
  };
  return store;
}
