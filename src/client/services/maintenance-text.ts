/** Renders the maintenance of a service. */
import type { MaintenanceResult } from '../../deploy/domains/maintenance-api.ts';
import { minuteOf, userOf } from '../render/report.ts';
import { type Line, line } from '../render/text.ts';
import { listText } from './words.ts';

export function maintenanceLines({ service, maintenance, applied, pending }: MaintenanceResult): Line[] {
  const hosts = applied.length === 0 ? '' : ` on ${listText(applied)}`;
  const late = `Not confirmed by ${listText(pending)}. A host gets the change as soon as it responds.`;
  const warning = pending.length === 0 ? [] : [line(late, 'warn')];
  if (maintenance === null) return [line(`${service} is out of maintenance${hosts}.`), ...warning];
  return [
    line(`${service} is in maintenance${hosts}: clients get 503.`),
    ...(maintenance.message === '' ? [] : maintenance.message.split('\n').map((text) => line(`  ${text}`))),
    ...warning,
    line(`End it with: claudecluster maintenance off ${service}`, 'dim'),
  ];
}

export function maintenanceNote(
  service: string,
  { message, by, since }: NonNullable<MaintenanceResult['maintenance']>,
): string {
  const text = message === '' ? '' : `: "${message.replaceAll('\n', ' ')}"`;
  return `clients get 503 since ${minuteOf(since)}, by ${userOf(by)}${text}. \`claudecluster maintenance off ${service}\` ends that`;
}
