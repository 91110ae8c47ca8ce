/** Renders conditions for a terminal. */
import { type Condition, describeCondition, needsAction, type Severity } from '../../ports/conditions.ts';
import { type Line, line, type Style, span } from './text.ts';

const marks: Record<Severity, [string, Style]> = { critical: ['✗', 'bad'], warning: ['!', 'warn'], info: ['·', 'dim'] };

export function conditionLines(conditions: Condition[], { max = conditions.length, indent = '' } = {}): Line[] {
  const rows = conditions.slice(0, max).flatMap((one) => {
    const [mark, style] = marks[one.severity];
    const head = [span(`${indent}${mark} ${one.code}`, style), span(`  ${describeCondition(one)}`)];
    return needsAction(one) ? [head, [span(`${indent}  next: `, 'dim'), span(one.next)]] : [head];
  });
  const left = conditions.length - max;
  return left > 0 ? [...rows, line(`${indent}… ${left} more: claudecluster status --json`, 'dim')] : rows;
}
