/** The tool that tells an agent whether its deployment did harm. It returns few numbers, because they fill a context. */
import type { CallToolResult, McpServer } from '@modelcontextprotocol/server';
import { z } from 'zod';
import { releaseRefSchema } from '../base/release-ref.ts';
import type { Context } from '../client/context.ts';
import { type Line, line } from '../client/render/text.ts';
import { databaseMemoryOf, uncountedText } from '../client/services/traffic-text.ts';
import { listText, versionText } from '../client/services/words.ts';
import type { ServiceDetail } from '../deploy/service-api.ts';
import { defaultErrorLimits, type Figures, type ReleaseTraffic, type TrafficView } from '../ports/traffic.ts';
import { addTallies, failsTooOften, noRequests, percentOf } from '../services/errors.ts';
import { toolResult } from './results.ts';
import { servicesInput } from './service-schemas.ts';
import { inSession, reading } from './tools.ts';

const verdicts = {
  'more-errors': 'a significantly larger share of its requests fails',
  'no-rise': 'no significant rise in errors',
  'too-few-requests': 'too few requests to tell; call again later',
  'no-baseline': 'no earlier release had requests in the last hour',
};
const leastRequests = 100;
/** Every significant rise counts, also one that is too small for a rollback. */
const anyRise = { ...defaultErrorLimits, percent: 0, factor: 1 };
const trendStepMs = 300_000;

const tally = z.looseObject({ requests: z.number(), failures: z.number() });
const figures = tally.extend({
  perMinute: z.number(),
  errorPercent: z.number(),
  responseMs: z.looseObject({ median: z.number(), p95: z.number() }).nullable(),
});
const periods = { lastMinute: figures, lastHour: figures };
const releaseTraffic = releaseRefSchema.extend(periods).nullable();

const input = z.strictObject({
  service: servicesInput.shape.service.describe('only this service, with its releases compared. Default: all'),
});
const output = z.looseObject({
  services: z.array(
    z.looseObject({
      service: z.string(),
      ...periods,
      memoryBytes: z.number().nullable().describe('of all its processes on all hosts'),
      databaseMemoryBytes: z.number().optional().describe('of its PostgreSQL, in addition'),
      redisMemoryBytes: z.number().optional(),
      silent: z.array(z.string()).describe('hosts that did not respond, so that the figures lack their part'),
      uncounted: z
        .array(z.looseObject({ nodeId: z.string(), forMs: z.number() }))
        .optional()
        .describe('hosts that did not count for part of the last hour'),
      trend: z.array(tally.nullable()).optional().describe('the last hour in steps of 5 minutes, oldest first'),
      comparison: z
        .looseObject({
          deployed: releaseTraffic.describe('the release of the latest deployment, even if it was rolled back'),
          previous: releaseTraffic.describe('the release that it replaced. Each is null without requests'),
          verdict: z.enum(Object.keys(verdicts)).describe('about errors in the last hour; compare responseMs yourself'),
        })
        .optional()
        .describe('absent without a domain'),
    }),
  ),
});

export function registerTrafficTool(server: McpServer, ctx: Context, config: string): void {
  server.registerTool(
    'service_traffic',
    {
      title: 'Requests, errors, response time and memory',
      description:
        'Returns the requests, failures (5xx or no response) and response time of the last minute and hour, and the memory. With `service` it ' +
        'compares the latest deployed release with the previous one: call it after deploy, to see whether the release did ' +
        'harm. Only services with a domain have requests. service_logs with `requests` shows which paths fail.',
      inputSchema: input,
      outputSchema: output,
      annotations: reading,
    },
    ({ service }) =>
      inSession(ctx, config, async ({ services }) => {
        const detail = service === undefined ? null : await services.show(service);
        return resultOf(await services.traffic(service), detail);
      }),
  );
}

function resultOf(views: TrafficView[], detail: ServiceDetail | null): CallToolResult {
  const services = views.map(({ service, lastMinute, lastHour, memoryBytes, silent, series, releases, ...view }) => ({
    ...{ service, lastMinute, lastHour, memoryBytes, silent },
    ...(view.uncounted && { uncounted: view.uncounted }),
    ...(view.databaseMemoryBytes !== undefined && { databaseMemoryBytes: view.databaseMemoryBytes }),
    ...(view.redisMemoryBytes !== undefined && { redisMemoryBytes: view.redisMemoryBytes }),
    ...(detail?.urls?.length ? { trend: trendOf(series), comparison: compare(detail, releases) } : {}),
  }));
  const rows = services.flatMap(({ service, lastMinute, memoryBytes, silent, comparison, ...view }) => [
    line(
      `${service}, last minute: ${figuresText(lastMinute)}` +
        (memoryBytes === null ? '' : `; memory ${Math.round(memoryBytes / 2 ** 20)} MiB`) +
        databaseMemoryOf(view)
          .map(({ name, bytes }) => `; ${name} memory ${Math.round(bytes / 2 ** 20)} MiB`)
          .join(''),
    ),
    ...(comparison
      ? comparisonLines(comparison)
      : detail
        ? [line('It has no domain, so no requests are counted.')]
        : []),
    ...(silent.length > 0 ? [line(`Without the figures of ${listText(silent)}, which did not respond.`)] : []),
    ...(view.uncounted ? [line(`${uncountedText(view)}.`)] : []),
  ]);
  const { automatic } = detail?.deployment ?? {};
  if (automatic) rows.push(line(`The leader began an automatic rollback: ${automatic.why}.`));
  return toolResult(rows.length > 0 ? rows : [line('No services.')], { services });
}

function compare({ release: current, deployments, releases }: ServiceDetail, traffic: ReleaseTraffic[]) {
  // A later restart, catch-up or automatic rollback must not hide the release that did the harm.
  const latest = deployments.find(
    ({ kind, action, automatic }) =>
      kind === 'update' && (action === 'deploy' || (action === 'rollback' && !automatic)),
  );
  const target = (latest?.target ?? current)?.buildHash;
  // While a deployment runs, and after it has failed, the current release is still the old one.
  const replaced = target === current?.buildHash ? releases.find(({ role }) => role === 'previous') : current;
  const [deployed = null, previous = null] = [target, replaced?.buildHash].map((hash) =>
    traffic.find(({ buildHash }) => buildHash === hash),
  );
  return { deployed, previous, verdict: verdictOf(deployed?.lastHour, previous?.lastHour) };
}

function verdictOf(seen = noRequests, before = noRequests): keyof typeof verdicts {
  if (before.requests === 0) return 'no-baseline';
  if (failsTooOften(anyRise, { seen, before })) return 'more-errors';
  return seen.requests < leastRequests ? 'too-few-requests' : 'no-rise';
}

function trendOf({ stepMs, points }: TrafficView['series']) {
  const size = Math.max(1, Math.round(trendStepMs / stepMs));
  return Array.from({ length: Math.ceil(points.length / size) }, (_, step) => {
    const observed = points.slice(step * size, (step + 1) * size).filter((point) => point !== null);
    return observed.length === 0 ? null : observed.reduce(addTallies, noRequests);
  });
}

function comparisonLines({ deployed, previous, verdict }: ReturnType<typeof compare>): Line[] {
  const row = (role: string, one: ReleaseTraffic | null): Line =>
    line(`${role}${one ? ` ${versionText(one)}` : ''}, last hour: ${one ? figuresText(one.lastHour) : 'no requests'}`);
  return [row('Deployed release', deployed), row('Previous release', previous), line(`Verdict: ${verdicts[verdict]}.`)];
}

function figuresText(period: Figures): string {
  const { requests, failures, responseMs } = period;
  if (requests === 0) return 'no requests';
  const times = responseMs ? `, median ${responseMs.median} ms, p95 ${responseMs.p95} ms` : '';
  return `${requests} requests, ${failures} failed (${percentOf(period)})${times}`;
}
