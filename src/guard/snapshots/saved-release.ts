/** Prepares the release in a downloaded copy to run there, with the secrets that it had. */
import { imageSettingsOf, withImageSettings } from '../../release/image-settings.ts';
import { dumpedEngines, enginesOf } from '../../services/databases.ts';
import type { MetaFile, Steps } from '../../services/snapshots/steps.ts';
import { specOfProcess } from '../../services/spec.ts';
import { accessOnly, accessToCopy, environmentOnCopy, networkOnCopy } from './copy.ts';
import { checkRelease, listOf } from './import-release.ts';
import { secretsOf, variablesOf } from './meta.ts';
import type { Found } from './repository.ts';
import { type Conductor, partOf } from './step.ts';

/** `prepareRelease` needs these. */
export const filesToRun: MetaFile[] = ['secrets.json', 'environment', 'release.list'];

/**
 * Returns null for a copy without a release. Throws ClusterError.
 * @param as 'outside' is a program of the host, also beside an image
 */
export async function prepareRelease(
  run: Conductor,
  { files, contents }: Found,
  copy: string,
  as: 'web' | 'command' | 'outside',
): Promise<Omit<Steps['start']['order'], 'domains'> | null> {
  const { release, dumps, logins = [] } = contents;
  const all = secretsOf(run, files);
  run.hide(Object.values(all));
  const [state, dir] = [partOf(run, copy, 'state'), partOf(run, copy, 'release')];
  if (release === null) return null;
  const hash = release.version.buildHash;
  await checkRelease(run, dir, listOf(run, files, hash));
  const settings = imageSettingsOf(release.spec, dir);
  const whole = settings ? withImageSettings(release.spec, settings) : release.spec;
  const spec = as === 'web' ? specOfProcess(whole) : whole;
  const present = dumpedEngines(dumps);
  const databases = accessOnly(accessToCopy([spec]), [...present, ...enginesOf(spec)]);
  const own = Object.entries(all).filter(([name]) => !logins.includes(name));
  const secrets = { ...variablesOf(files), ...Object.fromEntries(own) };
  const given = { secrets, access: databases, present, ...(as !== 'web' && { port: spec.port }) };
  const image = as === 'outside' ? undefined : settings;
  const env = environmentOnCopy(run, { ...given, image, spec, release: hash, dir, state });
  const network = networkOnCopy(run, spec, databases, as !== 'web');
  return { spec, env, network, hostNetwork: run.hostNetwork, databases };
}
