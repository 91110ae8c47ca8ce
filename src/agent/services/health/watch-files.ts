/** Lets an idle monitor sleep until the kernel reports a change. */
import { type FSWatcher, watch } from 'node:fs';

/** Calls `changed` after each change. Returns a function that ends the watch, or null if watching is impossible. */
export type WatchFiles = (service: string, changed: () => void) => (() => void) | null;

/** It fails if a directory is missing, or if the host has run out of inotify watches. */
export function watchDirectories(dirsOf: (service: string) => string[]): WatchFiles {
  return (service, changed) => {
    const watchers: FSWatcher[] = [];
    const end = (): void => {
      for (const watcher of watchers) watcher.close();
    };
    try {
      for (const dir of dirsOf(service)) watchers.push(watch(dir, { persistent: false }, changed).on('error', changed));
      return end;
    } catch {
      end();
      return null;
    }
  };
}
