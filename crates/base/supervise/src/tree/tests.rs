//! Restarts and shutdown of services.

use crate::{ActorRunState, PanicSafeBatch, ServiceSpec, Tree};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test(start_paused = true)]
async fn restart_delay_doubles_up_to_a_limit_and_resets_after_a_stable_run() {
    let (tree, (report, mut delays)) = (Tree::default(), mpsc::channel(16));
    let failing = ServiceSpec::new("failing", (report, 0, Instant::now()), |mut state| async move {
        let (report, runs, failed) = &mut *state;
        report.try_send(failed.elapsed().as_millis()).unwrap();
        *runs += 1;
        if *runs == 10 {
            sleep(HOUR).await;
        }
        *failed = Instant::now();
        assert!(*runs > 10, "a bug");
    });
    tree.start(vec![failing, ServiceSpec::new("sibling", (), |_| std::future::pending())]).await;
    for expected in [0, 100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000, 100] {
        assert_eq!(delays.recv().await, Some(expected));
    }
    sleep(HOUR).await;
    let status: Vec<_> = tree.status().await.iter().map(|one| (one.activity, one.restarts)).collect();
    assert_eq!(status, [(ActorRunState::Finished, 10), (ActorRunState::Running, 0)]);
}

#[tokio::test]
async fn panic_in_a_batch_loses_only_the_item_that_caused_it() {
    let (report, mut processed) = mpsc::channel(16);
    let (mut backlog, mut batches) = (PanicSafeBatch::default(), vec![vec![5], vec![1, 2, 3, 4]]);
    let worker = ServiceSpec::repeating("worker", move || {
        let process = |item| {
            assert_ne!(item, 2, "a bug");
            report.try_send(item).unwrap();
        };
        backlog.process(|| batches.pop().unwrap(), process);
        HOUR
    });
    let group = Tree::default().start(vec![worker]).await;
    for expected in [1, 3, 4, 5] {
        assert_eq!(processed.recv().await, Some(expected));
    }
    group.stop().await;
    assert_eq!(processed.recv().await, None, "the thread has ended");
}

#[tokio::test(start_paused = true)]
async fn services_finish_their_work_in_reverse_order_even_during_backoff() {
    let (tree, (report, mut flushed)) = (Tree::default(), mpsc::channel(16));
    let flushing = |name: &'static str| {
        ServiceSpec::graceful(name, HOUR, report.clone(), move |report, shutdown| async move {
            shutdown.requested().await;
            report.try_send(name).unwrap();
        })
    };
    let hanging = ServiceSpec::graceful("hanging", HOUR, (), |_, _| std::future::pending());
    let group = tree.start(vec![hanging, flushing("first"), flushing("second")]).await;
    tree.inject_panics();
    sleep(Duration::from_millis(1)).await;
    assert_eq!(tree.status().await[2].activity, ActorRunState::Restarting);
    group.stop().await;
    assert_eq!([flushed.try_recv(), flushed.try_recv()], [Ok("second"), Ok("first")]);
}

#[tokio::test(start_paused = true)]
async fn service_that_panics_during_its_shutdown_runs_again() {
    let (report, mut flushed) = mpsc::channel(1);
    let flushing = ServiceSpec::graceful("flushing", HOUR, (report, 0), |mut state, shutdown| async move {
        shutdown.requested().await;
        state.1 += 1;
        assert!(state.1 > 2, "a bug");
        state.0.try_send(state.1).unwrap();
    });
    Tree::default().start(vec![flushing]).await.stop().await;
    assert_eq!(flushed.try_recv(), Ok(3));
}
