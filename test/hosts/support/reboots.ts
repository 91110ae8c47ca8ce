/** Reboots test hosts through the cluster. */
import type { Host } from './host.ts';

/** Does what an upgrade of libc does to the processes that run. */
export const replaceLibrary =
  'for file in /usr/lib/*/libm.so.6; do cp "$file" "$file.new" && mv "$file.new" "$file"; done';

/** Boots each host that shuts down during `work`, as its firmware would. Returns their names in that order. */
export async function bootingAgain(hosts: Host[], work: (down: string[]) => Promise<unknown>): Promise<string[]> {
  const down: string[] = [];
  const boots: Promise<void>[] = [];
  let isOver = false;
  const follow = async (host: Host): Promise<void> => {
    for (await host.whenDown(); !isOver; await host.whenDown()) {
      down.push(host.name);
      boots.push(host.boot());
      await boots.at(-1);
    }
  };
  try {
    await Promise.race([work(down), ...hosts.map(follow)]);
  } finally {
    isOver = true;
    await Promise.all(boots);
  }
  return down;
}
