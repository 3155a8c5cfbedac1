//! The console's daily tasks, performed by Chromium on the cluster of `tandem demo`.
//!
//! All tasks share one cluster and one browser, because starting those takes longer than any task. `TASKS=a,b` selects
//! tasks by part of their name. With `SCREENSHOTS=DIRECTORY`, every checked page is saved there in both themes,
//! or only those whose files `PICTURES` lists.

mod browser;
mod commercial;
mod configuration;
mod customer;
mod demo;
mod deployment;
mod devtools;
mod first_day;
mod logins;
mod numbers;
mod operations;

use demo::Demo;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;
use tests::process::report;
use tests::{Lab, Tool};

/// A task's name and steps. It starts signed in as the admin `admin`, on a wide screen.
type Task = (&'static str, fn(&Demo<'_>));

#[test]
fn main_tasks_are_done_in_a_browser() {
    perform(
        "1 see the cluster,6 add a customer,voice menu,portal: see nothing else,portal: resell,warnings,conflict,policy,roles",
    );
}

#[test]
#[ignore = "takes minutes and a whole core"]
fn daily_tasks_are_done_in_a_browser() {
    perform(&std::env::var("TASKS").unwrap_or_default());
}

/// Performs the tasks whose names contain one of the comma-separated parts of `wanted`.
fn perform(wanted: &str) {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let tasks = [operations::TASKS, commercial::TASKS, configuration::TASKS, customer::TASKS, logins::TASKS].concat();
    let (lab, began) = (Lab::shared(), Instant::now());
    let demo = Demo::start(&lab);
    report(&format!("console: started in {:.1?}", began.elapsed()));
    let mut failed = Vec::new();
    for (name, task) in tasks.into_iter().filter(|(name, _)| wanted.split(',').any(|part| name.contains(part))) {
        let began = Instant::now();
        let result = catch_unwind(AssertUnwindSafe(|| {
            demo.browser.wide();
            demo.sign_in_as("admin", None);
            task(&demo);
        }));
        let faults = demo.browser.take_faults();
        report(&format!("console: {name} took {:.1?}{}", began.elapsed(), faults.concat()));
        failed.extend((result.is_err() || !faults.is_empty()).then_some(name));
    }
    assert!(failed.is_empty(), "these tasks failed: {failed:?}");
}
