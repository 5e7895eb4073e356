//! The output of the demonstration: numbered steps, the result of each, and a table at the end.

use conclave_client::cli::for_demo::{
    Ask, Board, Contender, Demonstration, DemonstrationStep, Slide, StepOutcome,
};
use conclave_client::cli::output::{Failure, Table, print};
use conclave_config::ExitCode;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::IsTerminal as _;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// Lines of a step that the page keeps. The audience's step has no end.
const LINES_MAX: usize = 24;

/// The time after which a step counts as unusually slow.
const SLOW: Duration = Duration::from_secs(60);

/// The story's end of the channels to the demonstration's page.
struct Screen {
    board: watch::Sender<Board>,
    asked: mpsc::Receiver<Ask>,
    skipped: bool,
}

/// The output of the story: on the terminal, and on a page if there is one.
pub(super) struct DemoStage {
    steps: usize,
    step: usize,
    started: Instant,
    step_started: Instant,
    rows: Vec<[String; 3]>,
    spinner: Option<ProgressBar>,
    screen: Option<Screen>,
    /// Changes when a step begins.
    steps_begun: watch::Sender<()>,
}

impl DemoStage {
    pub(super) fn new(steps: usize) -> Self {
        let now = Instant::now();
        Self {
            steps,
            step: 0,
            started: now,
            step_started: now,
            rows: Vec::new(),
            spinner: None,
            screen: None,
            steps_begun: watch::Sender::new(()),
        }
    }

    /// Says where the logs are whenever a step is slow, since an interrupt would remove them. It ends with the stage.
    pub(super) fn note_slow_steps(&self, logs: &Path) -> impl Future<Output = ()> + use<> {
        let mut begun = self.steps_begun.subscribe();
        let note = format!("      this is slow; the replicas' logs are in {}\n", logs.display());
        async move {
            loop {
                match tokio::time::timeout(SLOW, begun.changed()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return,
                    // The story's next line reports an output that fails.
                    Err(_) => drop(print(note.as_bytes())),
                }
            }
        }
    }

    /// Lets a page show all further output too. From now on its audience decides when each step
    /// but the first begins. The page has one more step than the terminal, in which the audience has the buttons.
    pub(super) fn show_on_page(&mut self) -> Demonstration {
        let (board, shown) = watch::channel(Board { total: self.steps + 1, ..Board::default() });
        let (asks, asked) = mpsc::channel(1);
        self.screen = Some(Screen { board, asked, skipped: false });
        Demonstration { board: shown, asked: asks }
    }

    /// Changes what the page shows, if there is one.
    pub(super) fn show(&self, change: impl FnOnce(&mut Board)) {
        if let Some(screen) = &self.screen {
            screen.board.send_modify(change);
        }
    }

    /// Waits for the next button that the audience presses; `None` if there is no page.
    pub(super) async fn asked(&mut self) -> Option<Ask> {
        self.screen.as_mut()?.asked.recv().await
    }

    /// Whether the audience skipped the rest of the story.
    pub(super) fn is_skipped(&self) -> bool {
        self.screen.as_ref().is_some_and(|screen| screen.skipped)
    }

    /// Waits until the audience wants to see this step.
    pub(super) async fn wait_for_audience(&mut self, slide: Slide) -> Result<(), Failure> {
        let Some(screen) = self.screen.as_mut().filter(|_| self.step > 0) else { return Ok(()) };
        // Discard buttons that were pressed during the last step.
        while screen.asked.try_recv().is_ok() {}
        screen.board.send_modify(|board| board.next = Some(slide.title));
        loop {
            match screen.asked.recv().await {
                Some(Ask::Next) => return Ok(()),
                Some(Ask::Skip) | None => {
                    screen.skipped = true;
                    return Err(Failure::new(ExitCode::Interrupted, "the story was skipped"));
                }
                Some(Ask::Approve { .. } | Ask::Replica { .. }) => {}
            }
        }
    }

    /// Begins a step, once the audience of the page asks for it. The page shows `slide`, and the terminal `title`.
    pub(super) async fn step(&mut self, slide: Slide, title: &str) -> Result<(), Failure> {
        self.wait_for_audience(slide).await?;
        self.step += 1;
        self.steps_begun.send_replace(());
        self.show_step(self.step, slide);
        self.step_started = Instant::now();
        print(format!("\n[{}/{}] {title}\n", self.step, self.steps).as_bytes())
    }

    /// Begins the page's last step.
    pub(super) fn last_step(&self, slide: Slide) {
        self.show_step(self.steps + 1, slide);
    }

    fn show_step(&self, number: usize, slide: Slide) {
        self.show(|board| {
            board.next = None;
            board.steps.push(DemonstrationStep {
                number,
                slide,
                lines: Vec::new(),
                contenders: Vec::new(),
                outcome: None,
            });
        });
    }

    fn change_step(&self, change: impl FnOnce(&mut DemonstrationStep)) {
        self.show(|board| {
            if let Some(step) = board.steps.last_mut() {
                change(step);
            }
        });
    }

    /// Shows the protocols side by side, as far as they are measured.
    pub(super) fn compare(&self, contenders: &[Contender]) {
        self.change_step(|step| step.contenders = contenders.to_vec());
    }

    /// Prints one line about the step.
    pub(super) fn say(&mut self, line: &str) -> Result<(), Failure> {
        self.quiet();
        self.change_step(|step| {
            step.lines.push(line.to_owned());
            step.lines.drain(..step.lines.len().saturating_sub(LINES_MAX));
        });
        print(format!("      {line}\n").as_bytes())
    }

    /// Shows on a terminal what is being waited for.
    pub(super) fn waiting(&mut self, what: &str) {
        self.quiet();
        if std::io::stderr().is_terminal() {
            let style = ProgressStyle::with_template("      {spinner} {msg} {elapsed}");
            let spinner = ProgressBar::new_spinner()
                .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()))
                .with_message(what.to_owned());
            spinner.enable_steady_tick(Duration::from_millis(100));
            self.spinner = Some(spinner);
        }
    }

    /// Removes the spinner.
    pub(super) fn quiet(&mut self) {
        if let Some(spinner) = self.spinner.take() {
            spinner.finish_and_clear();
        }
    }

    /// Ends the step. The page shows `outcome`, and the terminal `result`.
    pub(super) fn done(&mut self, outcome: StepOutcome, result: &str) -> Result<(), Failure> {
        let headline = outcome.headline.replace('*', "");
        self.change_step(|step| step.outcome = Some(outcome));
        let seconds = format!("{:.1} s", self.step_started.elapsed().as_secs_f64());
        self.say(&format!("{result} ({seconds})"))?;
        self.rows.push([self.step.to_string(), headline, seconds]);
        Ok(())
    }

    /// Prints the table of all steps.
    pub(super) fn summary(&self) -> Result<(), Failure> {
        let mut table = Table::new(&["step", "what was shown", "time"]);
        for row in &self.rows {
            table.row(row.clone());
        }
        let total = self.started.elapsed().as_secs_f64();
        print(
            format!("\n{}\nall {} steps in {total:.1} s\n", table.render(), self.steps).as_bytes(),
        )
    }
}
