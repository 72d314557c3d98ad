//! The service `store`, which syncs each item before it acknowledges it, and a client that finds it as another
//! service on the node would. Like a database, the service reads its files only when it starts.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddrV4, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::sync::Mutex;

use orama_sim::calls::{Request, Visited, call};
use orama_sim::machine::{VISIT_LIMIT, directory_file, serving_address};
use orama_sim::store::{Items, LOG, TABLE, TABLE_BYTES, TABLE_START};

use crate::{Failure, web};

struct Store {
    log: File,
    table: File,
    items: Items,
}

/// `GET /ITEM` adds the item, and returns the machine's name and all items.
pub fn serve(address: &str) -> Result<(), Failure> {
    let (store, host) = (Mutex::new(Store::open()?), call::<String>(&Request::Name) + " ");
    web::serve(address, |path| match path[1..].parse() {
        Ok(item) => store.lock().ok()?.add(item).ok().map(|items| [host.as_bytes(), &items].concat()),
        Err(_) => Some(Vec::new()),
    })
}

impl Store {
    fn open() -> io::Result<Self> {
        let open = |name| File::options().read(true).write(true).create(true).truncate(false).open(name);
        let (log, table) = (open(LOG)?, open(TABLE)?);
        if table.metadata()?.len() < TABLE_BYTES {
            table.set_len(TABLE_BYTES)?;
        }
        File::open(".")?.sync_all()?;
        let items = Items::of_files(&std::fs::read(LOG)?, &std::fs::read(TABLE)?);
        Ok(Self { log, table, items })
    }

    fn add(&mut self, item: u64) -> io::Result<Vec<u8>> {
        // A record that a power cut has torn is overwritten.
        self.log.write_all_at(&item.to_le_bytes(), self.log.metadata()?.len() / 8 * 8)?;
        self.table.write_all_at(&[1], TABLE_START + item)?;
        self.log.sync_data().and_then(|()| self.table.sync_data())?;
        self.items.insert(item);
        Ok(self.items.0.clone())
    }
}

/// Writes the items that the driver names, for ever.
pub fn visit() -> Result<(), Failure> {
    let mut last = None;
    loop {
        let item: u64 = call(&Request::NextVisit { last });
        last = Some(write(item).map_err(|error| error.to_string()));
    }
}

fn write(item: u64) -> Result<Visited, Failure> {
    let address = serving_address(&std::fs::read(directory_file())?).ok_or("the directory names no node")?;
    let body = get(address, item).map_err(|error| format!("{address}: {error}"))?;
    let (host, items) = body.split_once(' ').ok_or("the reply names no host")?;
    Ok(Visited { host: host.into(), items: items.into() })
}

fn get(address: SocketAddrV4, item: u64) -> Result<String, Failure> {
    let (mut stream, mut response) =
        (TcpStream::connect_timeout(&address.into(), VISIT_LIMIT)?, String::new());
    stream.set_read_timeout(Some(VISIT_LIMIT))?;
    stream.write_all(format!("GET /{item} HTTP/1.1\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or("it closes the connection")?;
    let is_whole = head.contains(" 200 ") && head.contains(&format!("Content-Length: {}\r", body.len()));
    if is_whole { Ok(body.into()) } else { Err("it refuses the write".into()) }
}
