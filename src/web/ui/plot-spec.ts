/** A chart over time, as the server describes it in the attribute `data-plot`. */
export interface PlotSpec {
  height: number;
  /** Unix time in seconds. */
  times: number[];
  series: {
    /** With its unit. */
    label: string;
    values: (number | null)[];
    /** A variable of the style sheet. */
    colour: '--accent' | '--bad' | '--busy';
    /** Default: an area on the left axis. */
    shape?: 'dots' | 'dots-right';
  }[];
  marks: { time: number; label: string; hasFailed: boolean }[];
}
