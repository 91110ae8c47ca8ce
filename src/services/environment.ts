/** The environment of a release's programs: the service, its checks and its jobs. */
import { dirname, isAbsolute } from 'node:path';
import type { ServiceSpec } from '../ports/services.ts';
import { readEnvFile } from './env-file.ts';

/** Only PATH comes from the user's own environment, because it locates their interpreters. */
export function serviceEnvironment(
  paths: { state: string; envFile: string },
  spec: ServiceSpec,
  port: number | null,
  secrets: Record<string, string> = {},
): Record<string, string> {
  const path = [
    ...(process.env.PATH ?? '').split(':'),
    dirname(process.execPath),
    '/usr/local/bin',
    '/usr/bin',
    '/bin',
  ];
  return {
    PATH: [...new Set(path.filter(isAbsolute))].join(':'),
    LANG: 'C.UTF-8',
    HOME: paths.state,
    // Python would write __pycache__ into the release, and hold back its output.
    PYTHONDONTWRITEBYTECODE: '1',
    PYTHONUNBUFFERED: '1',
    ...spec.env,
    ...readEnvFile(paths.envFile).values,
    ...secrets,
    STATE_DIRECTORY: paths.state,
    ...(port === null ? {} : { PORT: String(port) }),
  };
}
