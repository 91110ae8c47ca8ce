/** Gives each process of a manifest its settings. Those of `web` end at the top level, wherever they were written. */
import { isRecord } from '../../base/strict-fields.ts';
import { imageCommand } from '../../ports/images.ts';
import {
  type HealthCheckSpec,
  type ProcessSpec,
  type ServiceSpec,
  staticCommand,
  webProcess,
} from '../../ports/services.ts';
import { processesMax } from '../../release/service-spec.ts';
import { hasPort } from '../../services/spec.ts';
import { inside, type Place, refuse, visible } from './field-types.ts';
import { hasImageWeb } from './image-field.ts';
import { hasImagePort } from './image-network.ts';
import type { ManifestFields, ProcessSettings } from './manifest-fields.ts';

type Inherited = Pick<ProcessSpec, 'limits' | 'stopMs' | 'stopSignal'>;
type Written = Record<string, unknown>;

/**
 * Records its problems in `at`.
 * @param written the manifest as typed. It also has the fields that are missing from `fields` because they are invalid
 */
export function resolveProcesses(
  fields: ManifestFields,
  written: Written,
  at: Place,
): Inherited & Pick<ServiceSpec, 'run' | 'health' | 'web' | 'processes'> {
  const { [webProcess]: web = {}, ...named } = fields.processes ?? {};
  if (!('unit' in written)) checkWebFields(written, at);
  const others = Object.entries(named).map(([name, own]): [string, ProcessSpec] => [
    name,
    resolveProcess(own, fields, placeOf(at, name)),
  ]);
  if (others.length > processesMax)
    refuse(Object.keys(named), inside(at, 'processes'), `at most ${processesMax} processes beside \`web\``);
  const { env = {}, expand = {} } = web.env ?? {};
  const own = {
    ...(web.hosts && { hosts: web.hosts }),
    ...(hasKeys(env) && { env }),
    ...(hasKeys(expand) && { expand }),
  };
  return {
    ...resolveWeb(web, fields, written, at),
    ...inherit(web, fields),
    ...(hasKeys(own) && { web: own }),
    ...(others.length > 0 && { processes: Object.fromEntries(others) }),
  };
}

const hasKeys = (value: object): boolean => Object.keys(value).length > 0;
const placeOf = (at: Place, name: string): Place => inside(inside(at, 'processes'), name);

/** The fields under `processes.web`, as typed. */
function writtenForWeb({ processes }: Written): Written {
  const web = isRecord(processes) ? processes[webProcess] : undefined;
  return isRecord(web) ? web : web === undefined ? {} : { run: web };
}

function inherit(own: ProcessSettings, service: ManifestFields): Inherited {
  const { memory, cpu, ...counts } = { ...service.limits, ...own.limits };
  const stopSignal = own.stopSignal ?? service.stopSignal;
  // An image may have another default.
  const isDefault = stopSignal === undefined || (stopSignal === 'SIGTERM' && service.image === undefined);
  return {
    limits: {
      ...(memory === undefined ? {} : { memoryBytes: memory }),
      ...(cpu === undefined ? {} : { cpuPercent: cpu }),
      ...counts,
    },
    stopMs: own.stop ?? service.stop ?? 30_000,
    ...(isDefault ? {} : { stopSignal }),
  };
}

/** A service has one command for `web`, or else other work and no field that only `web` can use. */
function checkWebFields(written: Written, at: Place): void {
  const web = writtenForWeb(written);
  for (const field of ['run', 'health'].filter((one) => one in web && one in written))
    refuse(web[field], inside(placeOf(at, webProcess), field), `\`${field}\` here or at the top level, but not both`);
  if (hasImageWeb(written)) return;
  if ('static' in written) checkStatic(written, at);
  if ('run' in written || 'run' in web || 'static' in written) return;
  const hasOtherWork = [written.processes, written.schedule].some((one) => (isRecord(one) ? hasKeys(one) : one));
  if (hasKeys(web) || !hasOtherWork) {
    const place = hasKeys(web) ? placeOf(at, webProcess) : at;
    refuse('', inside(place, 'run'), 'a command, or a list of arguments');
    return;
  }
  for (const field of ['port', 'health', 'socket', 'domain'].filter((one) => one in written))
    refuse(written[field], inside(at, field), '`run` as well, because this field belongs to the process `web`');
}

function checkStatic(written: Written, at: Place): void {
  const web = writtenForWeb(written);
  const expected = 'a command or `static`, but not both; for files beside an application, use `assets`';
  if ('run' in written) refuse(written.run, inside(at, 'run'), expected);
  if ('run' in web) refuse(web.run, placeOf(at, webProcess), expected);
  if ('quorum' in written) refuse(written.static, inside(at, 'static'), 'no `quorum`, because files have no leader');
  if (!written.domain && !('port' in written))
    refuse(written.static, inside(at, 'static'), 'a `domain` of its own as well, such as site.localhost, or a `port`');
}

/** @param value that of PORT in the `env` at this place */
export function refuseOwnPort(value: string | undefined, fields: ManifestFields, at: Place): void {
  if (value === fields.image?.network?.port.toString()) return;
  const why = whoSetsPort(fields);
  if (value !== undefined && why !== null)
    refuse(value, inside(inside(at, 'env'), 'PORT'), `no such variable, because ${why}`);
}

function whoSetsPort({ image, port, domain }: ManifestFields): string | null {
  if (image?.network !== undefined) return '`image.port` sets it';
  if (port !== undefined) return '`port` sets it';
  return domain === undefined ? null : 'the host chooses it; for a fixed one, write `port`';
}

type HttpCheck = Extract<HealthCheckSpec, { kind: 'http' }>;

const execCheckOf = ({ port, path }: HttpCheck): string =>
  `\`health: {exec: [curl, -f, "http://127.0.0.1:${port ?? 'PORT'}${visible(path)}"]}\``;

/** The host reaches only `image.port` of `web`, and under another number. `typed` is the check as it was written. */
function checkImageHealth(check: HttpCheck, typed: unknown, service: ManifestFields, at: Place): void {
  const url = isRecord(typed) ? typed.path : typed;
  if (String(url).startsWith('/')) return;
  const line = `\`${isRecord(typed) ? 'path' : 'health'}: ${visible(check.path)}\``;
  const isOwn = [null, service.port, service.image?.network?.port].includes(check.port);
  const expected = isOwn
    ? `only the path, because the image has its own network: ${line}`
    : `${line} for \`image.port\`, because the host reaches no other port of the image; or ${execCheckOf(check)}`;
  refuse(url, at, expected);
}

function defaultHealth(service: ManifestFields): HealthCheckSpec {
  if (service.static === undefined) return { kind: hasPort({ port: null, ...service }) ? 'tcp' : 'process' };
  const { fallback = '' } = service.static;
  return { kind: 'http', host: '127.0.0.1', port: null, path: `/${fallback}`.replace(/\/index\.html$/, '/') };
}

function resolveWeb(
  own: ProcessSettings,
  service: ManifestFields,
  written: Written,
  at: Place,
): Pick<ServiceSpec, 'run' | 'health'> {
  const [here, web] = [placeOf(at, webProcess), writtenForWeb(written)];
  const { port = null } = service;
  if ((own.count ?? 1) > 1)
    refuse(web.count, inside(here, 'count'), "1, because replicas cannot share `port`; use the server's own workers");
  if (own.singleton)
    refuse(web.singleton, inside(here, 'singleton'), 'another process than `web`; for one host, name it in `hosts`');
  refuseOwnPort(own.env?.env.PORT ?? own.env?.expand.PORT, service, here);

  const implied = hasImageWeb(written) ? [imageCommand] : [];
  const run = service.static ? [staticCommand] : (own.run ?? service.run ?? implied);
  const given = own.health ?? service.health;
  const health: HealthCheckSpec = given ?? defaultHealth(service);
  const hasWeb = 'run' in web || 'run' in written || 'static' in written || hasImageWeb(written);
  const typed = web.health ?? written.health;
  const place = inside(own.health ? here : at, 'health');
  if (given?.kind === 'http' && hasImagePort(written)) {
    checkImageHealth(given, typed, service, place);
    if (!('port' in written) && !written.domain)
      refuse(typed, place, 'a `domain` or a top-level `port` as well, which leads to `image.port`; or an `exec` check');
  } else if ((hasWeb || 'unit' in written) && given?.kind === 'http' && !('port' in written)) {
    if (given.port === null && !written.domain)
      refuse(typed, place, 'the field `port` as well, or a `domain` of its own, or a URL with a port');
    else if (
      given.port !== null &&
      hasWeb &&
      service.domain !== undefined &&
      service.overlap !== false &&
      !service.quorum
    )
      refuse(typed, place, 'only the path, because two releases cannot share a port; or `overlap: false`');
  }
  const isHealthInvalid = ('health' in web || 'health' in written) && given === undefined;
  if (service.socket && 'static' in written)
    refuse(
      written.socket,
      inside(at, 'socket'),
      'no `socket` with `static`; with `domain` and no `port`, no request fails',
    );
  else if (hasWeb && service.socket && (!('port' in written) || (health.kind !== 'http' && !isHealthInvalid))) {
    refuse(
      written.socket,
      inside(at, 'socket'),
      '`port` and an HTTP `health` as well, because a held port accepts connections while the service is down',
    );
  }
  // The check follows the instance if its host assigns another port.
  return { run, health: health.kind === 'http' && health.port === port ? { ...health, port: null } : health };
}

function resolveProcess(own: ProcessSettings, service: ManifestFields, at: Place): ProcessSpec {
  const { run = [], count = 1, hosts, singleton, env: { env = {}, expand = {} } = {} } = own;
  const health: HealthCheckSpec = own.health ?? { kind: 'process' };
  if (singleton && count > 1) refuse(String(count), inside(at, 'count'), '1, because a singleton runs only once');
  if (health.kind === 'http' && service.image?.network !== undefined) {
    const expected = `a command, because with \`image.port\` the host reaches only \`web\`: ${execCheckOf(health)}`;
    at.problems.push({ path: inside(at, 'health').path, actual: 'an HTTP check', expected });
  } else if (health.kind === 'http') {
    const expected = "a URL with the process's own port, such as http://127.0.0.1:9000/up, or {exec: [bin/check]}";
    if (health.port === null || health.port === service.port)
      at.problems.push({ path: inside(at, 'health').path, actual: 'a check on the port of `web`', expected });
    else if (count > 1)
      refuse(String(count), inside(at, 'count'), '1, or an `exec` check, because replicas cannot share a port');
  }
  return {
    run,
    count,
    ...(hosts && { hosts }),
    ...(singleton && { singleton }),
    env,
    ...(hasKeys(expand) && { expand }),
    health,
    ...inherit(own, service),
  };
}
