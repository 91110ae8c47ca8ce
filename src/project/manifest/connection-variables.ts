/** Finds a manifest's references to the variables with the host, port and login of its databases. */
import type { ServiceSpec } from '../../ports/services.ts';
import { engines, lineOf } from '../../services/databases.ts';
import { namesText } from './field-types.ts';

type Manifest = Omit<ServiceSpec, 'v' | 'version'>;

/** It also matches the likely misspellings. */
const candidate = /\bCLAUDECLUSTER_(?:DATABASE|DB|PG|POSTGRES|REDIS)\w*/g;

/** Any command, value or entry of `requires` may name one. */
const mentionedIn = (manifest: Manifest): string[] => [...new Set(JSON.stringify(manifest).match(candidate))];

export function notesOnConnectionVariables(manifest: Manifest): string[] {
  const mentioned = mentionedIn(manifest);
  return engines.flatMap((engine) => {
    const names = mentioned.filter((name) => name.includes('REDIS') === (engine.kind === 'redis'));
    const unknown = names.filter((name) => !engine.connectionVariables.includes(name));
    if (unknown.length > 0)
      return [
        `No host sets ${namesText(unknown)}. ${lineOf(engine)} provides ${engine.connectionVariables.join(', ')}.`,
      ];
    if (names.length === 0 || manifest[engine.field]) return [];
    return [
      `The manifest uses ${namesText(names)}. Add ${lineOf(engine)} to give the service its own ${engine.product}.`,
    ];
  });
}
