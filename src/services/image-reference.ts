/** The name of an image in a registry, as Docker reads it: `[registry/]repository[:tag][@digest]`. Pure. */
import { orElse } from '../base/files.ts';
import { isRecord } from '../base/strict-fields.ts';
import type { BuildRecipe } from '../ports/builds.ts';
import { parseLogin } from './site.ts';

export interface ImageReference {
  /** In lower case, with its port. Default: that of skopeo. */
  registry?: string;
  repository: string;
  /** Default: `latest`. A digest wins over it. */
  tag?: string;
  digest?: string;
}

/** For errors. */
export const referenceForm = 'a reference such as registry.example.com/shop:1.4, with the name in lower case';

const lengthMax = 400;
const referencePattern = /^(?<name>[^@]+?)(?::(?<tag>\w[\w.-]{0,127}))?(?:@(?<digest>sha256:[\da-f]{64}))?$/;
const registryPattern = /^[a-z\d]+(?:(?:\.|-+)[a-z\d]+)*(?::\d{1,5})?$/;
const componentPattern = /^[a-z\d]+(?:(?:\.|__?|-+)[a-z\d]+)*$/;

/** Returns null if the text is not a reference. */
export function parseReference(text: string): ImageReference | null {
  if (text.length > lengthMax) return null;
  const { name = '', tag, digest } = referencePattern.exec(text)?.groups ?? {};
  const [first = '', ...rest] = name.split('/');
  const namesRegistry = rest.length > 0 && /[.:]|^localhost$/.test(first);
  const registry = namesRegistry ? first.toLowerCase() : undefined;
  const components = namesRegistry ? rest : [first, ...rest];
  if (registry !== undefined && !registryPattern.test(registry)) return null;
  if (!components.every((one) => componentPattern.test(one))) return null;
  return {
    ...(registry && { registry }),
    repository: components.join('/'),
    ...(tag && { tag }),
    ...(digest && { digest }),
  };
}

/** Returns the key of a Google service account on one line, or null for any other text. */
function compactGoogleKey(text: string): string | null {
  const key: unknown = orElse(() => JSON.parse(text), null);
  return isRecord(key) && key.type === 'service_account' ? JSON.stringify(key) : null;
}

/** Returns a registry's login as one line of user:password, or null. Google's key file needs no user before it. */
export function parseRegistryLogin(secret: string): string | null {
  const key = compactGoogleKey(secret.replace(/^_json_key:/, ''));
  return key === null ? parseLogin(secret) : `_json_key:${key}`;
}

/**
 * Returns the part of a recipe that fetches `ref`. Only the manifest's own registry gets its login.
 * @param ref the manifest's reference, or that of `deploy --image`
 * @param own the manifest's source, if that is a reference
 */
export function fetchRecipe(
  ref: string,
  own?: { ref: string; login?: string },
): Required<Pick<BuildRecipe, 'image' | 'secrets'>> {
  if (own?.login === undefined) return { image: ref, secrets: [] };
  const isOwnRegistry = parseReference(ref)?.registry === parseReference(own.ref)?.registry;
  return { image: ref, secrets: isOwnRegistry ? [own.login] : [] };
}
