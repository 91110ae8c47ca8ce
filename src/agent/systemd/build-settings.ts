/** Notices changes to the files that set up a build's sandbox. The daemon may not read all of them, so it uses `stat`. */
import { statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';

const unitDirectories = ['/etc', '/run', '/usr/local/lib', '/usr/lib'].map((dir) => `${dir}/systemd/system`);

/** See `ServiceHost.buildSettings`. */
export function stampBuildSettings(host: HostPaths, service: string): string {
  const units = unitDirectories.flatMap((dir) =>
    ['', service].map((name) => `${dir}/claudecluster-build@${name}.service`),
  );
  const dropIns = units.flatMap((unit) => namesIn(`${unit}.d`).map((name) => `${unit}.d/${name}`));
  const files = [
    join(dirname(host.nodeConfig), 'build.env'),
    join(host.package, 'service-build.js'),
    ...units,
    ...dropIns,
  ];
  const stamps = files.flatMap((file) => {
    const stats = orElse(() => statSync(file, { throwIfNoEntry: false }), undefined);
    return stats === undefined ? [] : `${file} ${stats.ino} ${stats.size} ${stats.ctimeMs}`;
  });
  return stamps.join('\n');
}
