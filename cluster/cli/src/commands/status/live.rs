//! The live view of `orama status`. It marks stale data, and opens a node's status, log or refusals on a key press.

use std::io;
use std::mem::ManuallyDrop;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel, sync_channel};
use std::time::{Duration, Instant};

use orama_protocol::gateway::FleetReport;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span, Text};
use ratatui::widgets::{Block, Paragraph, Row, Table, TableState, Wrap};
use ratatui::{DefaultTerminal, Frame};

use super::{COLUMNS, row};
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::on_this_cluster;
use crate::shared::fleet::{self, alarms, is_well, needs, nodes, title, verdict};
use crate::text::{printable_lines, span};

const FETCH_EVERY: Duration = Duration::from_secs(3);
const DRAW_EVERY: Duration = Duration::from_millis(200);
/// Older than this it is not the present state any more.
const STALE: Duration = Duration::from_secs(15);
/// Lines of each service's log.
const LOG_LINES: usize = 200;

/// What a key asks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Page {
    Status,
    Log,
    Refusals,
}

enum Wish {
    Page(Page, String),
    End,
}

enum News {
    Report(Result<Box<FleetReport>, String>),
    /// The lines below the table.
    Footer(String),
    Page(String, String),
}

#[derive(Default)]
struct View {
    /// How this machine reaches the cluster.
    route: String,
    report: Option<(FleetReport, Instant)>,
    footer: String,
    problem: Option<String>,
    table: TableState,
    /// Title and text of what lies over the table, and how far it is scrolled.
    page: Option<(String, String, u16)>,
}

pub fn run(gateway: Gateway) -> Result<(), Failure> {
    let route = gateway.cluster().to_owned();
    let (wishes, asked) = channel();
    let (tells, news) = channel();
    let failed = |error| Failure::new(Exit::Failed, format!("cannot draw on this terminal: {error}"));
    // The terminal's `Drop`, like `ratatui::restore`, prints errors, which panics once the tty has closed.
    let mut terminal = ManuallyDrop::new(ratatui::try_init().map_err(failed)?);
    // Ends with the process: nobody waits for an answer that no one will read.
    std::thread::spawn(move || fetch(&gateway, asked, tells));
    let ended = show(&mut terminal, route, &wishes, &news, &read_events());
    let restored = terminal.show_cursor().and(ratatui::try_restore());
    ended.and(restored).map_err(failed)
}

/// Reads events on a separate thread, because crossterm's read never returns once the terminal has closed.
/// The next draw then fails and ends the program, even if SIGHUP is ignored.
fn read_events() -> Receiver<io::Result<Event>> {
    let (sender, events) = sync_channel(0);
    std::thread::spawn(move || while sender.send(event::read()).is_ok() {});
    events
}

/// Asks the gateway, which may take seconds, so that the terminal never waits.
fn fetch(gateway: &Gateway, asked: Receiver<Wish>, tells: Sender<News>) {
    loop {
        let report = fleet::fetch(gateway).map(|(body, report)| {
            let _noticed_below = tells.send(News::Footer(fleet::footer(&body)));
            report
        });
        let report = report.map_err(|error| error.into_failure("cannot refresh").what().to_owned());
        if tells.send(News::Report(report.map(Box::new))).is_err() {
            return;
        }
        while let Ok(wish) = asked.recv_timeout(FETCH_EVERY) {
            let Wish::Page(page, node_id) = wish else { return };
            let (name, path) = match page {
                Page::Status => ("status", format!("/v1/node/status?node_id={node_id}")),
                Page::Log => ("log", format!("/v1/node/logs?node_id={node_id}&lines={LOG_LINES}")),
                Page::Refusals => ("refusals", format!("/v1/node/refusals?node_id={node_id}")),
            };
            let text = match gateway.get(&path) {
                Ok(body) => readable(&body),
                Err(error) => error.into_failure(&format!("cannot get the {name}")).what().to_owned(),
            };
            if tells.send(News::Page(format!("{node_id}: {name}"), text)).is_err() {
                return;
            }
        }
    }
}

/// A log as it is, all else as indented JSON.
fn readable(body: &[u8]) -> String {
    let json: serde_json::Value = match serde_json::from_slice(body) {
        Ok(json) => json,
        Err(_) => return printable_lines(&String::from_utf8_lossy(body)),
    };
    let logs = json.as_object().filter(|services| services.values().all(serde_json::Value::is_string));
    let text = match logs {
        Some(logs) => {
            let log = |(service, lines): (&String, &serde_json::Value)| {
                format!("==> {service} <==\n{}\n", lines.as_str().unwrap_or_default())
            };
            logs.iter().map(log).collect()
        }
        None => format!("{json:#}"),
    };
    printable_lines(&text)
}

fn show(
    terminal: &mut DefaultTerminal,
    route: String,
    wishes: &Sender<Wish>,
    news: &Receiver<News>,
    events: &Receiver<io::Result<Event>>,
) -> io::Result<()> {
    let mut view = View { route, ..View::default() };
    loop {
        for told in news.try_iter() {
            view.hear(told);
        }
        terminal.draw(|frame| view.draw(frame))?;
        let event = match events.recv_timeout(DRAW_EVERY) {
            Ok(event) => event?,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => return Err(io::Error::other("its input has ended")),
        };
        let Event::Key(key) = event else { continue };
        if key.kind != KeyEventKind::Press {
            continue;
        }
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return Ok(());
        }
        match view.press(key.code) {
            Some(Wish::End) => return Ok(()),
            Some(wish) => {
                let _ended_already = wishes.send(wish);
            }
            None => {}
        }
    }
}

impl View {
    fn hear(&mut self, news: News) {
        match news {
            News::Report(Ok(report)) => {
                if self.table.selected().is_none() {
                    self.table.select(Some(0));
                }
                (self.report, self.problem) = (Some((*report, Instant::now())), None);
            }
            News::Report(Err(why)) => self.problem = Some(why),
            News::Footer(lines) => self.footer = lines,
            News::Page(title, text) => self.page = Some((title, text, 0)),
        }
    }

    fn press(&mut self, key: KeyCode) -> Option<Wish> {
        if let Some((_, text, scrolled)) = &mut self.page {
            let last = u16::try_from(text.lines().count().saturating_sub(1)).unwrap_or(u16::MAX);
            match key {
                KeyCode::Esc | KeyCode::Char('q') | KeyCode::Enter => self.page = None,
                KeyCode::Down | KeyCode::Char('j') => *scrolled = scrolled.saturating_add(1).min(last),
                KeyCode::Up | KeyCode::Char('k') => *scrolled = scrolled.saturating_sub(1),
                KeyCode::PageDown | KeyCode::Char(' ') => *scrolled = scrolled.saturating_add(20).min(last),
                KeyCode::PageUp => *scrolled = scrolled.saturating_sub(20),
                KeyCode::End => *scrolled = last,
                KeyCode::Home => *scrolled = 0,
                _ => {}
            }
            return None;
        }
        let node = || {
            let (report, _) = self.report.as_ref()?;
            Some(nodes(report).nth(self.table.selected()?)?.node_id.clone())
        };
        match key {
            KeyCode::Esc | KeyCode::Char('q') => return Some(Wish::End),
            KeyCode::Enter => return Some(Wish::Page(Page::Status, node()?)),
            KeyCode::Char('l') => return Some(Wish::Page(Page::Log, node()?)),
            KeyCode::Char('r') => return Some(Wish::Page(Page::Refusals, node()?)),
            KeyCode::Down | KeyCode::Char('j') => self.table.select_next(),
            KeyCode::Up | KeyCode::Char('k') => self.table.select_previous(),
            _ => {}
        }
        None
    }

    fn draw(&mut self, frame: &mut Frame) {
        let bold = Style::new().add_modifier(Modifier::BOLD);
        if let Some((heading, text, scrolled)) = &self.page {
            let block = Block::bordered().title(heading.as_str()).title_bottom("Esc back   ↑ ↓ scroll");
            let page = Paragraph::new(text.as_str()).block(block).scroll((*scrolled, 0));
            return frame.render_widget(page, frame.area());
        }
        let Some((report, at)) = &self.report else {
            let text = self.problem.as_deref().unwrap_or("connecting to the gateway …");
            return frame.render_widget(Paragraph::new(text).wrap(Wrap { trim: true }), frame.area());
        };
        let needs = needs(report);
        let color = if needs.is_empty() { Color::Green } else { Color::Yellow };
        let mut top = Text::from(Line::styled(title(report, &self.route), bold));
        top.push_line(Line::styled(on_this_cluster(&verdict(report)), bold.fg(color)));
        top.extend(orama_protocol::sites::verdict(&report.sites).map(Line::raw));
        top.extend(alarms(report).map(|alarm| Line::styled(alarm, bold.fg(Color::Red))));
        top.extend(needs.into_iter().map(|need| {
            Line::from(vec![Span::styled(need.what, bold), Span::raw(": "), Span::raw(need.next)])
        }));
        top.extend(self.footer.lines().map(Line::raw));
        let width = usize::from(frame.area().width.max(1));
        // Each takes as many lines as it must be broken into.
        let height: usize = top.lines.iter().map(|line| line.width().max(1).div_ceil(width)).sum();
        let height = u16::try_from(height + 1).unwrap_or(u16::MAX).min(frame.area().height / 2);
        let areas = [Constraint::Length(height), Constraint::Min(3), Constraint::Length(1)];
        let [head, body, foot] = Layout::vertical(areas).areas(frame.area());
        frame.render_widget(Paragraph::new(top).wrap(Wrap { trim: true }), head);

        let rows: Vec<([String; 6], bool)> = nodes(report).map(|node| (row(node), is_well(node))).collect();
        let widths = (0..COLUMNS.len()).map(|column| {
            let cells = rows.iter().map(|(cells, _)| cells[column].chars().count());
            Constraint::Length(cells.fold(COLUMNS[column].len(), usize::max).min(60) as u16)
        });
        let widths: Vec<Constraint> = widths.collect();
        let rows = rows.into_iter().map(|(cells, is_well)| {
            Row::new(cells).style(if is_well { Style::new() } else { Style::new().fg(Color::Red) })
        });
        let table = Table::new(rows, widths)
            .header(Row::new(COLUMNS).style(bold))
            .column_spacing(2)
            .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED));
        frame.render_stateful_widget(table, body, &mut self.table);

        let age = at.elapsed();
        let old = format!("{} old", span(age.as_secs()));
        let (said, style) = match &self.problem {
            Some(why) => (format!("{old}: {why}"), Style::new().fg(Color::Red)),
            None if age > STALE => (old, Style::new().fg(Color::Red)),
            None => ("Enter status   l log   r refusals   q quit".into(), Style::new().fg(Color::DarkGray)),
        };
        frame.render_widget(Line::styled(said, style), foot);
    }
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;
    use crate::shared::fleet::tests::report;

    fn screen(view: &mut View, width: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, 12)).unwrap();
        terminal.draw(|frame| view.draw(frame)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn a_key_opens_the_selected_node_and_news_replace_what_is_old() {
        let mut view = View { route: "devnet".into(), ..View::default() };
        assert!(screen(&mut view, 90).contains("connecting to the gateway"));
        view.hear(News::Report(Ok(report(3, 1, 4).into())));
        view.hear(News::Footer("release 1.0.0 is 3 days old\n".into()));
        let shown = screen(&mut view, 90);
        assert!(shown.contains("cluster devnet") && screen(&mut view, 400).contains("3 days old"), "{shown}");
        assert!(shown.contains("2 of 3 nodes healthy") && shown.contains("UNREACHABLE"), "{shown}");
        assert!(view.press(KeyCode::Down).is_none());
        let wish = view.press(KeyCode::Char('l'));
        assert!(matches!(wish, Some(Wish::Page(Page::Log, node)) if node == "node-10.0.0.1"));
        view.hear(News::Page("node-10.0.0.1: log".into(), readable(br#"{"rqlite":"one\ntwo"}"#)));
        let shown = screen(&mut view, 90);
        assert!(shown.contains("==> rqlite <==") && shown.contains("two"), "{shown}");
        view.press(KeyCode::Esc);
        view.hear(News::Report(Err("cannot refresh: the gateway is down".into())));
        let shown = screen(&mut view, 90);
        assert!(shown.contains(" old: cannot refresh") && shown.contains("2 of 3"), "{shown}");
        assert!(matches!(view.press(KeyCode::Char('q')), Some(Wish::End)));
    }

    #[test]
    fn a_tiny_terminal_is_no_reason_to_fall_over() {
        let mut view = View::default();
        view.hear(News::Report(Ok(report(250, 250, 0).into())));
        for width in [1, 2, 7, 40] {
            screen(&mut view, width);
        }
    }
}
